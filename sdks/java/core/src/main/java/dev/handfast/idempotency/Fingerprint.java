package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Json;
import dev.handfast.internal.Sha256;
import java.io.ByteArrayOutputStream;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.CharacterCodingException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * What a request is, as digests. They are those of the other SDKs, bit for bit, so that services in
 * different languages can share keys.
 *
 * @param isOfWholeBody whether the whole body counts, and not only the rule's fields
 */
record Fingerprint(Map<String, String> parts, boolean isOfWholeBody) {
  private static final int DEPTH_MAX = 128;
  private static final List<String> FORMER_CALLER = List.of("authorization", "cookie");
  private static final Object MISSING = new Object();
  private static final Pattern BOUNDARY = Pattern.compile("(?i);\\s*boundary=([^;]*)");

  /** The parts that a poll has too. */
  private static Map<String, String> ofRoute(
      KeyRule rule, RequestHead head, String method, String path) {
    Map<String, String> parts = new HashMap<>();
    parts.put("method", digest(raw(method)));
    parts.put("path", digest(raw(path)));
    // Guests all count as one caller, but must not get each other's responses. Their names and
    // cookies are not made the caller, because one that differs in a retry would run it again.
    if (isGuest(rule, head)) {
      if (head.user() != null) {
        parts.put("user", digest(head.user().getBytes(UTF_8)));
      }
      String cookies = formerCallerOf(head);
      if (!cookies.isEmpty()) {
        parts.put("caller", cookies);
      }
    }
    return parts;
  }

  /** A look compares only the parts that it has, so it has a guest's also without cookies. */
  static Map<String, String> ofLook(KeyRule rule, RequestHead head, String method, String path) {
    Map<String, String> parts = ofRoute(rule, head, method, path);
    if (isGuest(rule, head)) {
      parts.putIfAbsent("caller", digest(new byte[0]));
    }
    return parts;
  }

  private static boolean isGuest(KeyRule rule, RequestHead head) {
    return !rule.caller.isEmpty() && callerOf(rule, head) == null;
  }

  static Fingerprint of(KeyRule rule, RequestHead head, byte[] body) {
    Map<String, String> parts = ofRoute(rule, head, head.method(), head.path());
    parts.put("query", digest(raw(head.query())));
    List<String> headers = new ArrayList<>(rule.headers);
    // A joined call's work may be rolled back, so its response is no answer to any other call.
    if (!head.values("handfast-join").isEmpty()) {
      headers.add("handfast-join");
    }
    for (String name : headers) {
      byte[][] values = head.values(name).stream().map(v -> sized(raw(v))).toArray(byte[][]::new);
      parts.put("header " + name.toLowerCase(Locale.ROOT), digest(values));
    }
    String type = head.mediaType();
    Object value = MISSING;
    String whole = null;
    if (type.matches("application/json|text/json|.*\\+json")) {
      try {
        String text = UTF_8.newDecoder().decode(ByteBuffer.wrap(body)).toString();
        value = Json.parseWithPairs(text.startsWith("\uFEFF") ? text.substring(1) : text);
        whole = ofJson(value);
      } catch (CharacterCodingException | IllegalArgumentException | ArithmeticException e) {
        value = MISSING;
      }
    }
    whole = whole == null ? ofBytes(head, body) : whole;
    Map<String, Object> found = new HashMap<>();
    for (String pointer : rule.fields) {
      found.put(pointer, at(value, pointer));
    }
    // Otherwise all bodies without these fields would be the same.
    boolean isWhole = found.values().stream().allMatch(field -> field == MISSING);
    if (found.isEmpty()) {
      parts.put("body", whole);
    }
    for (Map.Entry<String, Object> field : found.entrySet()) {
      parts.put("body " + field.getKey(), isWhole ? whole : ofJson(field.getValue()));
    }
    return new Fingerprint(parts, isWhole);
  }

  /** Who sends a request. It is null without a user's id and without the rule's headers. */
  static String callerOf(KeyRule rule, RequestHead head) {
    String userId = head.userIds().apply(rule);
    if (userId != null && !userId.isEmpty()) {
      // The data of headers begins with 0 or 1, so no header can pass for a user.
      return digest(new byte[] {2}, sized(userId.getBytes(UTF_8)));
    }
    return ofHeaders(rule.caller, head);
  }

  /** The caller under which version 0.6.0 stored the request by default. It is empty for none. */
  static String formerCallerOf(RequestHead head) {
    return Objects.requireNonNullElse(ofHeaders(FORMER_CALLER, head), "");
  }

  private static String ofHeaders(List<String> sources, RequestHead head) {
    List<String> cookies =
        head.values("cookie").stream()
            .flatMap(line -> Stream.of(line.split(";")))
            .map(cookie -> cookie.replaceAll("^[ \t]+|[ \t]+$", ""))
            .filter(cookie -> !cookie.isEmpty())
            .toList();
    ByteArrayOutputStream data = new ByteArrayOutputStream();
    for (String source : sources) {
      boolean isCookie = source.startsWith("cookie:");
      String name = isCookie ? source.split(":", 2)[1] : source.toLowerCase(Locale.ROOT);
      Stream<String> values = (name.equals("cookie") ? cookies : head.values(name)).stream();
      if (isCookie) {
        values =
            cookies.stream()
                .filter(cookie -> cookie.startsWith(name + "="))
                .map(cookie -> cookie.substring(name.length() + 1));
      }
      // Browsers promise no order for cookies.
      for (String value : values.sorted().toList()) {
        data.write(isCookie ? 1 : 0);
        data.writeBytes(sized(name.getBytes(UTF_8)));
        data.writeBytes(sized(raw(value)));
      }
    }
    return data.size() == 0 ? null : digest(data.toByteArray());
  }

  /** Some bytes after their length, so that it is clear where they end. */
  static byte[] sized(byte[] data) {
    ByteBuffer buffer = ByteBuffer.allocate(Long.BYTES + data.length);
    return buffer.order(ByteOrder.LITTLE_ENDIAN).putLong(data.length).put(data).array();
  }

  static byte[] joined(byte[]... pieces) {
    ByteArrayOutputStream data = new ByteArrayOutputStream();
    Stream.of(pieces).forEach(data::writeBytes);
    return data.toByteArray();
  }

  private static byte[] raw(String text) {
    return text.getBytes(ISO_8859_1);
  }

  private static String digest(byte[]... pieces) {
    byte[] sum = Sha256.of(joined(pieces));
    return "hf1-sha256:" + Base64.getUrlEncoder().withoutPadding().encodeToString(sum);
  }

  private static Object at(Object tree, String pointer) {
    Object value = tree;
    for (String token : pointer.substring(1).split("/", -1)) {
      Object inner = MISSING;
      if (value instanceof Json.Pairs object) {
        String name = token.replace("~1", "/").replace("~0", "~");
        for (Map.Entry<String, Object> field : object.fields()) {
          inner = field.getKey().equals(name) ? field.getValue() : inner;
        }
      } else if (value instanceof List<?> items && token.matches("[0-9]{1,9}")) {
        int index = Integer.parseInt(token);
        inner = index < items.size() ? items.get(index) : MISSING;
      }
      value = inner;
    }
    return value;
  }

  private static String ofJson(Object value) {
    ByteArrayOutputStream data = new ByteArrayOutputStream();
    if (value != MISSING) {
      encode(value, DEPTH_MAX, data);
    }
    return digest(raw("json"), data.toByteArray());
  }

  private static void encode(Object value, int depthLeft, ByteArrayOutputStream data) {
    if (depthLeft == 0) {
      throw new IllegalArgumentException("the JSON is nested too deeply");
    } else if (value instanceof Json.Pairs object) {
      List<Map.Entry<String, Object>> fields = new ArrayList<>(object.fields());
      fields.sort(Comparator.comparing(field -> utf8(field.getKey()), Arrays::compareUnsigned));
      data.write('{');
      for (Map.Entry<String, Object> field : fields) {
        data.writeBytes(sized(utf8(field.getKey())));
        encode(field.getValue(), depthLeft - 1, data);
      }
      data.write('}');
    } else if (value instanceof List<?> items) {
      data.write('[');
      items.forEach(item -> encode(item, depthLeft - 1, data));
      data.write(']');
    } else {
      data.write(value instanceof String ? 't' : 'p');
      data.writeBytes(sized(utf8(value instanceof Number n ? exact(n) : String.valueOf(value))));
    }
  }

  /** Digits without zeros at either end, and the exponent: {@code -12e3}. */
  private static String exact(Number number) {
    BigDecimal value = new BigDecimal(number.toString()).stripTrailingZeros();
    return value.signum() == 0 ? "0" : value.unscaledValue() + "e" + -(long) value.scale();
  }

  private static byte[] utf8(String text) {
    if (text.codePoints().anyMatch(point -> Character.getType(point) == Character.SURROGATE)) {
      throw new IllegalArgumentException("a string has half a surrogate pair");
    }
    return text.getBytes(UTF_8);
  }

  private static String ofBytes(RequestHead head, byte[] body) {
    Matcher named = BOUNDARY.matcher(head.contentType());
    if (!head.mediaType().startsWith("multipart/") || !named.find()) {
      return digest(raw("bytes"), body);
    }
    // Clients choose a new boundary for each attempt to send a form.
    String boundary = "--" + named.group(1).stripTrailing().replaceAll("^\"+|\"+$", "");
    List<String> lines =
        Stream.of(new String(body, ISO_8859_1).split("\n", -1))
            .map(it -> it.startsWith(boundary) ? "\1" + it.substring(boundary.length()) : "\0" + it)
            .toList();
    return digest(raw("bytes"), raw(String.join("\n", lines)));
  }
}
