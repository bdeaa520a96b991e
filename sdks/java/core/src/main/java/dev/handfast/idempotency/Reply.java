package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.Base64;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * A response to the service's client.
 *
 * @param headers by their names in lower case
 * @param body null if it is too large to store
 */
record Reply(int status, Map<String, String> headers, byte[] body) implements Keys.Admission {
  private static final Pattern OF_CONNECTION =
      Pattern.compile(
          "connection|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade"
              + "|content-length|date|proxy-authenticate");
  private static final Pattern SECRET =
      Pattern.compile(
          "(x-)?((access|amz-security|api|auth|csrf|id|refresh|session|subject|xsrf)-token|api-?key"
              + "|(proxy-)?(authentication-info|authorization)|(set-)?cookie)");
  private static final DateTimeFormatter HTTP_DATE =
      DateTimeFormatter.ofPattern("EEE, dd MMM yyyy HH:mm:ss 'GMT'", Locale.US)
          .withZone(ZoneOffset.UTC);
  // The end of the year 9999, after which there are no HTTP dates.
  private static final long LAST_DATE_MILLIS = 253_402_300_799_000L;

  static Reply accepted(String address) {
    Map<String, String> headers =
        Map.of("content-type", "application/json", "retry-after", "1", "location", address);
    String body = Json.write(Map.of("state", "running", "answer_at", address));
    return new Reply(202, headers, body.getBytes(UTF_8));
  }

  /** The replay of a key that is done. */
  static Reply replayed(KeyRule rule, JsonObject done) {
    JsonObject kept = done.object(Wire.KeyReplay.RESPONSE);
    int status = (int) kept.number(Wire.StoredResponse.STATUS);
    Reply reply;
    if (kept.flag(Wire.StoredResponse.OMITTED)) {
      String detail = "The request has run, with status " + status + ". Its answer was too large.";
      reply = Refusal.ANSWER_OMITTED.reply(rule, detail);
    } else {
      Map<String, String> headers = new LinkedHashMap<>();
      if (kept.object(Wire.StoredResponse.HEADERS) != null) {
        kept.object(Wire.StoredResponse.HEADERS)
            .map()
            .forEach((name, text) -> headers.put(name, asHeader(text)));
      }
      headers.put("idempotency-replayed", "true");
      String text = kept.text(Wire.StoredResponse.BODY);
      byte[] body =
          kept.flag(Wire.StoredResponse.BASE64)
              ? Base64.getDecoder().decode(text)
              : text.getBytes(UTF_8);
      reply = new Reply(status, headers, body);
    }
    Instant expiry =
        Instant.ofEpochMilli(Math.min(done.number(Wire.KeyReplay.EXPIRES_AT_MS), LAST_DATE_MILLIS));
    reply.headers.put("idempotency-expires", HTTP_DATE.format(expiry));
    return reply;
  }

  /** A servlet container has one character for each byte of a header. */
  private static String asHeader(Object text) {
    return new String(text.toString().getBytes(UTF_8), ISO_8859_1);
  }

  /** The response as the node stores it. */
  Map<String, Object> toStored(KeyRule rule) {
    Stream<String> ofConnection = Stream.of(headers.getOrDefault("connection", "").split(","));
    Set<String> leftOut =
        Stream.concat(ofConnection, rule.secretHeaders.stream())
            .map(name -> name.strip().toLowerCase(Locale.ROOT))
            .collect(Collectors.toSet());
    Map<String, String> kept = new HashMap<>();
    headers.forEach(
        (name, value) -> {
          String text = textOf(value.getBytes(ISO_8859_1));
          boolean isLeftOut =
              leftOut.contains(name)
                  || OF_CONNECTION.matcher(name).matches()
                  || SECRET.matcher(name).matches();
          if (text != null && !isLeftOut) {
            kept.put(name, text);
          }
        });
    Map<String, Object> stored =
        new HashMap<>(
            Map.of(Wire.StoredResponse.STATUS, status, Wire.StoredResponse.HEADERS, kept));
    String text = body == null ? null : textOf(body);
    if (body == null) {
      stored.put(Wire.StoredResponse.OMITTED, true);
    } else if (text == null) {
      stored.putAll(
          Map.of(
              Wire.StoredResponse.BODY,
              Base64.getEncoder().encodeToString(body),
              Wire.StoredResponse.BASE64,
              true));
    } else {
      stored.put(Wire.StoredResponse.BODY, text);
    }
    return stored;
  }

  /** Returns null unless the bytes are UTF-8. */
  private static String textOf(byte[] bytes) {
    try {
      return UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes)).toString();
    } catch (CharacterCodingException e) {
      return null;
    }
  }
}
