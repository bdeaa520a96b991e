package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Json;
import dev.handfast.internal.Wire;
import java.util.LinkedHashMap;
import java.util.Locale;
import java.util.Map;

/** The filter's own errors, whose codes are these names in lower case. */
enum Refusal {
  KEY_MISSING(400, "{} is missing", "Send the header {} with a new UUID for each request."),
  KEY_INVALID(400, "{} is invalid", "Use a UUID, with or without quotes."),
  KEYS_REFUSED(500, "The store refuses the request", "Tell its operator."),
  CALLER_MISSING(400, "The caller is not known", "Say who sends it."),
  BODY_TOO_LONG(413, "The body is too long", "Send less, or ask for a higher limit."),
  BODY_BROKEN(400, "The body is not complete", Refusal.SAME_KEY),
  KEY_REUSED(
      422, "{} is already used", "Send it with a new key, unless it repeats an earlier request."),
  KEY_RUNNING(
      409, "A request is outstanding for this {}", "Send it again after the time in Retry-After."),
  KEY_UNKNOWN(
      500,
      "It is not known whether the request was done",
      "Find out whether it was done before you send it with a new key."),
  NO_SUCH_KEY(404, "There is no such request", Refusal.SAME_KEY),
  ANSWER_OMITTED(410, "The answer was not stored", "Read the result in another way."),
  KEYS_AWAY(503, "Idempotency keys are not available", Refusal.SAME_KEY);

  private static final String SAME_KEY = "Send the same request again, with the same key.";

  private final int status;
  private final String title;
  private final String cure;

  Refusal(int status, String title, String cure) {
    this.status = status;
    this.title = title;
    this.cure = cure;
  }

  Reply reply(KeyRule rule, String detail) {
    return reply(rule, detail, Map.of());
  }

  Reply reply(KeyRule rule, String detail, Map<String, Object> moreFields) {
    boolean isRetryable = this == BODY_BROKEN || this == KEY_RUNNING || this == KEYS_AWAY;
    Map<String, Object> problem = new LinkedHashMap<>();
    problem.put(Wire.Problem.TYPE, rule.docs.isEmpty() ? "about:blank" : rule.docs);
    problem.put(Wire.Problem.STATUS, status);
    problem.put(Wire.Problem.CODE, name().toLowerCase(Locale.ROOT));
    problem.put(Wire.Problem.TITLE, title.replace("{}", rule.keyHeader));
    problem.put(Wire.Problem.DETAIL, detail);
    problem.put(Wire.Problem.CURE, cure.replace("{}", rule.keyHeader));
    problem.put(Wire.Problem.RETRYABLE, isRetryable);
    problem.putAll(moreFields);
    Map<String, String> headers = new LinkedHashMap<>();
    headers.put("content-type", "application/problem+json");
    headers.put("content-language", "en");
    if (isRetryable) {
      headers.put("retry-after", "1");
    }
    if (!rule.docs.isEmpty()) {
      headers.put("link", "<" + rule.docs + ">; rel=\"describedby\"; type=\"text/html\"");
    }
    return new Reply(status, headers, Json.write(problem).getBytes(UTF_8));
  }
}
