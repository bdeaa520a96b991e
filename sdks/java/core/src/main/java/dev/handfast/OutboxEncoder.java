package dev.handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Parent;
import dev.handfast.internal.Wire;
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
  private static final Pattern NAME = Pattern.compile("(?!\\.\\.?$)[\\w.:-]{1,64}");
  private static final Pattern SAGA_NAME = Pattern.compile("(?!\\.\\.?$)[\\w.-]{1,64}");
  private static final int REQUEST_BYTES_MAX = 1024 * 1024;
  private static final int LABELS_MAX = 8;
  private static final int LABEL_BYTES_MAX = 256;

  String start(SagaRun run) {
    if (!SAGA_NAME.matcher(run.name).matches()) {
      throw new IllegalArgumentException(
          "the saga's name `" + run.name + "` must be 1 to 64 letters, digits and . _ -");
    } else if (run.fields.containsKey(Wire.RunSaga.ACK)) {
      throw new IllegalArgumentException("nothing waits for the started run: remove its `ack`");
    }
    Map<String, Object> request = newRequest(START, run.name);
    request.putAll(encode(run.withoutInput()));
    Object input = run.fields.get(Wire.RunSaga.INPUT);
    if (input != null) {
      // The node reads the input as text, so no number needs to fit a double.
      request.put(Wire.RunSaga.INPUT, Json.parse(Values.plainJson(codec, input)));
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
    if (name.isEmpty()) {
      throw new IllegalArgumentException("the name of a signal cannot be empty");
    }
    Map<String, Object> request = newRequest(SIGNAL, name);
    request.put(Wire.BeginTransaction.GID, Objects.requireNonNull(gid, "gid"));
    if (data != null) {
      request.put(Wire.SendSignal.DATA, Json.parse(Values.wholeJson(codec, data)));
    }
    return write(request);
  }

  String cancel(String gid, String reason) {
    Map<String, Object> request = newRequest(CANCEL, checkName("the gid", gid));
    request.put(Wire.AbortTransaction.REASON, Objects.requireNonNull(reason, "reason"));
    return write(request);
  }

  String deliver(OutboxDelivery delivery) {
    Map<String, Object> request = newRequest(DELIVER, checkName("the resource", delivery.resource));
    request.putAll(encode(delivery));
    if (request.containsKey(Wire.Branch.DELAY_MS) && request.containsKey(Wire.Branch.UNTIL)) {
      throw new IllegalArgumentException("a delivery has `delay` or `until`: remove one of them");
    }
    JsonObject message = JsonObject.of(request.get(Wire.Branch.MESSAGE));
    if (message != null
        && message.get(Wire.Message.TYPE) == null
        && !message.text(Wire.Message.FORMAT).equals("plain")) {
      throw new IllegalArgumentException("a message needs a type, or the format `plain`");
    }
    return write(request);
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
    checkUnicode(request);
    String text = Json.write(request);
    int bytes = text.getBytes(UTF_8).length;
    if (bytes > REQUEST_BYTES_MAX) {
      throw new IllegalArgumentException(
          "the request has %d bytes, and the node reads at most %d: send a reference to the data"
              .formatted(bytes, REQUEST_BYTES_MAX));
    }
    return text;
  }

  private static String checkName(String what, String name) {
    if (!NAME.matcher(Objects.requireNonNull(name, what)).matches()) {
      throw new IllegalArgumentException(
          what + " `" + name + "` must be 1 to 64 letters, digits and . _ - :");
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
      if (text.getBytes(UTF_8).length > LABEL_BYTES_MAX) {
        throw new IllegalArgumentException(
            "the label `" + name + "` must have at most " + LABEL_BYTES_MAX + " bytes");
      }
      count++;
    }
    if (count > LABELS_MAX) {
      throw new IllegalArgumentException("a transaction has at most " + LABELS_MAX + " labels");
    }
  }

  private static void checkUnicode(Object tree) {
    if (tree instanceof String text
        && text.codePoints().anyMatch(point -> Character.getType(point) == Character.SURROGATE)) {
      throw new IllegalArgumentException(
          "a text has half a surrogate pair, which the node refuses: cut texts at code points");
    } else if (tree instanceof List<?> items) {
      items.forEach(OutboxEncoder::checkUnicode);
    } else if (tree instanceof Map<?, ?> fields) {
      fields.keySet().forEach(OutboxEncoder::checkUnicode);
      fields.values().forEach(OutboxEncoder::checkUnicode);
    }
  }
}
