package dev.handfast.internal.barrier;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Json;
import dev.handfast.internal.Wire;
import dev.handfast.service.Handler.Response;
import java.math.BigDecimal;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;

/** Builds the responses of handlers. */
public final class Responses {
  private static final String ANSWER = "Handfast-Answer";

  private Responses() {}

  /** The header that tells the node that the SDK has responded, and not a framework or proxy. */
  static Map<String, String> mark(String answer) {
    return Map.of(ANSWER, answer);
  }

  /** The mark of a 425, after which the node calls again without counting an attempt. */
  public static Map<String, String> markForRetry(String answer) {
    return Map.of(ANSWER, answer, "Retry-After", "0.5");
  }

  /**
   * Responds as for a step in progress. After {@code not-started} or a 429, the node would leave
   * out the undo of an external step, which may have done a part of its work.
   */
  public static Response retryLater(long afterMs) {
    String seconds = BigDecimal.valueOf(afterMs, 3).stripTrailingZeros().toPlainString();
    Map<String, String> headers = Map.of(ANSWER, "in-progress", "Retry-After", seconds);
    return problem(425, headers, "retry_later", "The handler asks to be called later.");
  }

  static Response json(int status, Map<String, String> headers, byte[] body) {
    if (body == null || body.length == 0) {
      return new Response(status, headers, new byte[0]);
    }
    return typed(status, headers, "application/json", body);
  }

  public static Response problem(
      int status, Map<String, String> headers, String code, String title) {
    Map<String, Object> problem = new LinkedHashMap<>();
    problem.put(Wire.Problem.TYPE, "about:blank");
    problem.put(Wire.Problem.STATUS, (long) status);
    problem.put(Wire.Problem.CODE, code);
    problem.put(Wire.Problem.TITLE, title);
    return typed(status, headers, "application/problem+json", Json.write(problem).getBytes(UTF_8));
  }

  public static Response badCall(String title) {
    return rejected(400, "bad_call", title);
  }

  /** For a request that is no valid call. */
  public static Response rejected(int status, String code, String title) {
    return problem(status, mark("rejected"), code, title);
  }

  public static Response failed(int status, String code, String title) {
    return problem(status, mark("failed"), code, title);
  }

  private static Response typed(int status, Map<String, String> others, String type, byte[] body) {
    Map<String, String> headers = new HashMap<>(others);
    headers.put("Content-Type", type);
    return new Response(status, headers, body);
  }
}
