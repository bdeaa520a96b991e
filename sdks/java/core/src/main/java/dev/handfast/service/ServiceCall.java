package dev.handfast.service;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.JsonCodec;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.UuidKey;
import java.time.Duration;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.function.UnaryOperator;
import java.util.regex.Pattern;

/** A call of the node, as a service receives it. */
public final class ServiceCall {
  private static final Pattern NAME = Pattern.compile("[\\w.:-]{1,64}");
  private static final Set<String> KINDS = Set.of("do", "undo", "try", "confirm", "cancel", "ask");
  // No run waits for longer.
  private static final long KEEP_MS_MAX = Duration.ofDays(100 * 366).toMillis();
  private static final String GID = "Handfast-Transaction";
  private static final String BRANCH = "Handfast-Branch";
  private static final String KIND = "Handfast-Call";
  private static final String KEEP = "Handfast-Keep-Ms";
  private static final String KEY = "Idempotency-Key";

  private final String target;
  private final UnaryOperator<String> headers;
  private final byte[] body;
  private final JsonCodec codec;

  /** The request is answered with 400. */
  static final class BadCallException extends IllegalArgumentException {
    private static final long serialVersionUID = 1;

    BadCallException(String message, Throwable cause) {
      super(message, cause);
    }
  }

  ServiceCall(String target, UnaryOperator<String> headers, byte[] body, JsonCodec codec) {
    this.target = target;
    this.headers = name -> Objects.requireNonNullElse(headers.apply(name), "");
    this.body = body;
    this.codec = codec;
    if (!NAME.matcher(gid()).matches() || !NAME.matcher(branch()).matches()) {
      throw new BadCallException("`" + GID + "` or `" + BRANCH + "` is missing or wrong.", null);
    }
    if (!KINDS.contains(kind())) {
      throw new BadCallException("`" + KIND + "` is missing or unknown.", null);
    }
    if (!header(KEEP).matches("\\d{0,18}")) {
      throw new BadCallException("`" + KEEP + "` must be a number of milliseconds.", null);
    }
  }

  public String gid() {
    return header(GID);
  }

  /** The branch's id, which is unique among all transactions. */
  public String branch() {
    return header(BRANCH);
  }

  /** One of do, undo, try, confirm, cancel and ask. */
  public String kind() {
    return header(KIND);
  }

  /** The same in all attempts. Pass it on to services that take an idempotency key. */
  public String key() {
    return header(KEY).replace("\"", "");
  }

  /** A UUID for the branch, which is the same in all attempts, and also in its undo. */
  public String uuidKey() {
    return UuidKey.of(gid() + "/" + branch());
  }

  /** How long the run may wait before the branch gets its next call, if that is long. */
  public Duration keep() {
    return Duration.ofMillis(Math.min(Long.parseLong("0" + header(KEEP)), KEEP_MS_MAX));
  }

  /** The caller's trace (W3C Trace Context). It is empty if there is none. */
  public String traceparent() {
    return header("traceparent");
  }

  /** The vendors' data of that trace. It is empty if there is none. */
  public String tracestate() {
    return header("tracestate");
  }

  /** The path without its query, still percent-encoded. */
  public String path() {
    return target.split("\\?", 2)[0];
  }

  /** The query, still percent-encoded. It is empty if there is none. */
  public String query() {
    return target.substring(Math.min(path().length() + 1, target.length()));
  }

  /** The value of a request header. It is empty if there is none. */
  public String header(String name) {
    return headers.apply(name);
  }

  public byte[] body() {
    return body.clone();
  }

  /** Reads the body as JSON. If it does not fit, this throws, and the response is 400. */
  public <T> T body(Class<T> type) {
    try {
      return Objects.requireNonNull(codec.read(new String(body, UTF_8), type));
    } catch (RuntimeException e) {
      throw new BadCallException("The body does not fit " + type.getSimpleName() + ".", e);
    }
  }

  /** Returns the call as text for {@link Service#finish}, with only the barrier's headers. */
  public String toJob() {
    Map<String, Object> job = new HashMap<>();
    List.of(GID, BRANCH, KIND, KEEP, KEY).forEach(name -> job.put(name, header(name)));
    job.put("target", target);
    job.put("body", Base64.getEncoder().encodeToString(body));
    return Json.write(job);
  }

  static ServiceCall ofJob(String text, JsonCodec codec) {
    JsonObject job = JsonObject.parse(text);
    if (job == null || job.get("target") == null || job.get("body") == null) {
      throw new IllegalArgumentException("the job is not from ServiceCall.toJob()");
    }
    byte[] body = Base64.getDecoder().decode(job.text("body"));
    return new ServiceCall(job.text("target"), job::text, body, codec);
  }
}
