package dev.handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeLimits;
import dev.handfast.internal.Parent;
import dev.handfast.internal.Wire;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.CodingErrorAction;
import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Pattern;

/**
 * Writes the column {@code request} of the outbox table. It refuses what it knows that the node
 * would refuse, because the node reads the row only after the commit.
 */
record OutboxEncoder(JsonCodec codec) {
  // The fields that name the kind of a request.
  static final String START = "start";
  static final String SIGNAL = "signal";
  static final String CANCEL = "cancel";
  static final String DELIVER = "deliver";

  private static final String MARKED_ROUTE = "marked_route";
  private static final Pattern NAME = namePattern("[\\w.:-]");
  private static final Pattern SAGA_NAME = namePattern("[\\w.-]");
  private static final Duration DELAY_MAX = Duration.ofMillis(NodeLimits.DELAY_MS_MAX);
  private static final List<String> MESSAGE_KEYS =
      List.of(
          Wire.Message.TYPE,
          Wire.Message.SUBJECT,
          Wire.Message.KEY,
          Wire.Message.CORRELATIONID,
          Wire.Message.CAUSATIONID);

  private static Pattern namePattern(String characters) {
    return Pattern.compile("(?!\\.\\.?$)" + characters + "{1," + NodeLimits.NAME_BYTES_MAX + "}");
  }

  String start(SagaRun run) {
    if (!SAGA_NAME.matcher(run.name).matches()) {
      throw new IllegalArgumentException(
          "the saga's name `%s` must be 1 to %d letters, digits and . _ -"
              .formatted(run.name, NodeLimits.NAME_BYTES_MAX));
    } else if (run.fields.containsKey(Wire.RunSaga.ACK)) {
      throw new IllegalArgumentException("nothing waits for the started run: remove its `ack`");
    }
    Map<String, Object> request = newRequest(START, run.name);
    request.putAll(encode(run.withoutInput()));
    Object input = run.fields.get(Wire.RunSaga.INPUT);
    if (input != null) {
      // The node reads the input as text, so no number needs to fit a double.
      Object tree = Json.parse(Values.plainJson(codec, input));
      checkSize("`input`", Json.writeShortest(tree), NodeLimits.INPUT_BYTES_MAX);
      if (tree != null && !(tree instanceof Map)) {
        throw new IllegalArgumentException("`input` must be a JSON object: give a record or a Map");
      }
      request.put(Wire.RunSaga.INPUT, tree);
    }
    if (run.headers.containsKey(Internals.MARKED_ROUTE)) {
      request.put(MARKED_ROUTE, run.headers.get(Internals.MARKED_ROUTE));
    }
    if (Parent.gid() != null) {
      request.put("parent", Parent.gid());
    }
    return write(request);
  }

  String signal(String gid, String name, Object data) {
    Map<String, Object> request = newRequest(SIGNAL, checkName("the signal", name));
    request.put(Wire.BeginTransaction.GID, Objects.requireNonNull(gid, "gid"));
    if (data != null) {
      Object tree = Json.parse(Values.wholeJson(codec, data));
      checkSize("`data`", Json.writeShortest(tree), NodeLimits.SIGNAL_DATA_BYTES_MAX);
      request.put(Wire.SendSignal.DATA, tree);
    }
    return write(request);
  }

  String cancel(String gid, String reason) {
    Map<String, Object> request = newRequest(CANCEL, checkName("the gid", gid));
    request.put(Wire.AbortTransaction.REASON, shorten(Objects.requireNonNull(reason, "reason")));
    return write(request);
  }

  /** It replaces half a surrogate pair too, because a mere note must not stop a cancellation. */
  private static String shorten(String reason) {
    ByteBuffer bytes = ByteBuffer.allocate(NodeLimits.REASON_BYTES_MAX);
    // The encoder stops before the first character that does not fit.
    UTF_8
        .newEncoder()
        .onMalformedInput(CodingErrorAction.REPLACE)
        .encode(CharBuffer.wrap(reason), bytes, true);
    return UTF_8.decode(bytes.flip()).toString();
  }

  String deliver(OutboxDelivery delivery) {
    Map<String, Object> request = newRequest(DELIVER, checkName("the resource", delivery.resource));
    request.putAll(encode(delivery));
    if (request.containsKey(Wire.Branch.DELAY_MS) && request.containsKey(Wire.Branch.UNTIL)) {
      throw new IllegalArgumentException("a delivery has `delay` or `until`: remove one of them");
    }
    if (request.get(Wire.Branch.UNTIL) instanceof String until
        && Instant.parse(until).isAfter(Instant.now().plus(DELAY_MAX))) {
      throw new IllegalArgumentException(
          "`until` is more than %d days away, the node's limit: give an earlier time"
              .formatted(DELAY_MAX.toDays()));
    }
    checkKey(Wire.Branch.ORDER_KEY, request.get(Wire.Branch.ORDER_KEY));
    checkMessage(JsonObject.of(request.get(Wire.Branch.MESSAGE)));
    if (request.get(Wire.Branch.DO) instanceof Map<?, ?> call) {
      checkMessage(JsonObject.of(call.get(Wire.CallObject.MESSAGE)));
    }
    return write(request);
  }

  private static void checkMessage(JsonObject message) {
    if (message == null) {
      return;
    }
    boolean hasType = !message.text(Wire.Message.TYPE).isEmpty();
    if (!hasType && !message.text(Wire.Message.FORMAT).equals("plain")) {
      throw new IllegalArgumentException("a message needs a type, or the format `plain`");
    }
    for (String field : MESSAGE_KEYS) {
      if (hasType || !field.equals(Wire.Message.TYPE)) {
        checkKey(field, message.get(field));
      }
    }
  }

  private static void checkKey(String field, Object value) {
    if (value instanceof String text
        && (text.isEmpty()
            || text.getBytes(UTF_8).length > NodeLimits.KEY_BYTES_MAX
            || text.chars().anyMatch(Character::isISOControl))) {
      throw new IllegalArgumentException(
          "`%s` must have 1 to %d bytes, and no control character"
              .formatted(field, NodeLimits.KEY_BYTES_MAX));
    }
  }

  private static Map<String, Object> newRequest(String kind, String value) {
    return new LinkedHashMap<>(Map.of(kind, value));
  }

  private Map<String, Object> encode(Fields part) {
    return new Encoder(codec, false, false).encode(part);
  }

  private static String write(Map<String, Object> request) {
    if (request.get(Wire.BeginTransaction.GID) instanceof String gid) {
      checkName("the gid", gid);
    }
    if (request.get(Wire.RunSaga.VERSION) instanceof Long version && version < 1) {
      throw new IllegalArgumentException("the version of a saga counts from 1");
    }
    if (request.get(Wire.BeginTransaction.LABELS) instanceof Map<?, ?> labels) {
      checkLabels(labels);
    }
    if (request.get(Wire.Branch.DELAY_MS) instanceof Long delay
        && delay > NodeLimits.DELAY_MS_MAX) {
      throw new IllegalArgumentException(
          "`delay` is above the node's limit of " + DELAY_MAX.toDays() + " days: shorten it");
    }
    request.forEach((field, value) -> checkTree(field, value, 1));
    String text = escapeNonAscii(Json.writeShortest(request));
    checkSize(
        "with its non-ASCII characters as escapes, the request",
        text,
        NodeLimits.REQUEST_BYTES_MAX);
    return text;
  }

  /** So the row passes any character set of a connection or a database unchanged. */
  private static String escapeNonAscii(String json) {
    StringBuilder out = new StringBuilder(json.length());
    for (char unit : json.toCharArray()) {
      if (unit < 0x80) {
        out.append(unit);
      } else {
        out.append("\\u").append(HexFormat.of().toHexDigits(unit));
      }
    }
    return out.toString();
  }

  private static void checkSize(String what, String json, int bytesMax) {
    int bytes = json.getBytes(UTF_8).length;
    if (bytes > bytesMax) {
      throw new IllegalArgumentException(
          "%s has %d bytes as JSON, and the node takes at most %d: send a reference to the data"
              .formatted(what, bytes, bytesMax));
    }
  }

  private static String checkName(String what, String name) {
    if (!NAME.matcher(Objects.requireNonNull(name, what)).matches()) {
      throw new IllegalArgumentException(
          "%s `%s` must be 1 to %d letters, digits and . _ - :"
              .formatted(what, name, NodeLimits.NAME_BYTES_MAX));
    }
    return name;
  }

  /** The node leaves empty labels out before it checks the others. */
  private static void checkLabels(Map<?, ?> labels) {
    int count = 0;
    for (Map.Entry<?, ?> label : labels.entrySet()) {
      String text = (String) label.getValue();
      if (text.isEmpty()) {
        continue;
      }
      String name = checkName("the label's name", (String) label.getKey());
      if (text.getBytes(UTF_8).length > NodeLimits.LABEL_BYTES_MAX) {
        throw new IllegalArgumentException(
            "the label `" + name + "` must have at most " + NodeLimits.LABEL_BYTES_MAX + " bytes");
      }
      count++;
    }
    if (count > NodeLimits.LABELS_MAX) {
      throw new IllegalArgumentException(
          "a transaction has at most " + NodeLimits.LABELS_MAX + " labels");
    }
  }

  /** The depth is the number of lists and objects around the tree, with the request itself. */
  private static void checkTree(String field, Object tree, int depth) {
    if (tree instanceof String text
        && text.codePoints().anyMatch(point -> Character.getType(point) == Character.SURROGATE)) {
      throw new IllegalArgumentException(
          "a text in `%s` has half a surrogate pair: cut texts at code points".formatted(field));
    } else if (tree instanceof Collection<?> items) {
      if (depth >= NodeLimits.DEPTH_MAX) {
        throw new IllegalArgumentException(
            "`%s` has more than %d nested lists and objects: flatten it, or send it as a string"
                .formatted(field, NodeLimits.DEPTH_MAX - 1));
      }
      items.forEach(item -> checkTree(field, item, depth + 1));
    } else if (tree instanceof Map<?, ?> fields) {
      checkTree(field, fields.keySet(), depth);
      checkTree(field, fields.values(), depth);
    }
  }
}
