package dev.handfast.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpConnectTimeoutException;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.security.NoSuchAlgorithmException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLHandshakeException;
import javax.net.ssl.SSLParameters;

/**
 * Sends a request until there is a response. It never forgets that an earlier attempt may have
 * arrived, at whichever address.
 */
public final class Transport {
  /** The timeout of a request that gets one attempt at each address. */
  public static final Duration ONE_ROUND = Duration.ZERO;

  // A round is one attempt at each address, or at one that is busy.
  private static final int ROUNDS_MAX = 64;
  // A last attempt with less time would turn a certain refusal into an unknown result.
  private static final Duration ATTEMPT_LEAST = Duration.ofSeconds(1);
  private static final Duration ATTEMPT_MOST = Duration.ofSeconds(10);
  private static final Duration CONNECT_WITHIN = Duration.ofSeconds(3);
  // How often a request that fails fast is sent all the same, to find out that the node is back.
  private static final Duration TRIAL_EVERY = Duration.ofSeconds(1);

  private enum Verdict {
    FINAL,
    /** Nothing has happened, and the same node should be asked again. */
    BUSY,
    /** Nothing has happened, and another node should be asked. */
    UNAVAILABLE,
    /** It is not known whether anything has happened. */
    LOST
  }

  private record Attempt(Verdict verdict, Response response, String retryAfter) {
    static Attempt failed(Verdict verdict, String why) {
      return new Attempt(verdict, new Response(0, "", null, why, false), "");
    }
  }

  private final List<NodeAddress> addresses;
  private final AtomicInteger current;
  private final Supplier<String> token;
  private final Duration timeout;
  private final HttpClient http;
  private final Supplier<Map<String, String>> trace;
  private final boolean failsFast;
  private final AtomicLong nextTrialNanos;

  /** The addresses have commas between them. The HTTP client may be null. */
  public Transport(
      String urls,
      Supplier<String> token,
      Duration timeout,
      HttpClient http,
      Supplier<Map<String, String>> trace,
      boolean failsFast) {
    // Before any part is quoted in an error.
    if (urls.contains("@")) {
      throw new IllegalArgumentException("an address must hold no user or password: use the token");
    }
    this.addresses = Arrays.stream(urls.split(",", -1)).map(NodeAddress::new).toList();
    this.token = token;
    if (http != null && http.followRedirects() != HttpClient.Redirect.NEVER) {
      throw new IllegalArgumentException("the HttpClient must not follow redirects");
    }
    this.timeout = timeout;
    this.http = http == null ? newHttpClient(urls.contains("https:")) : http;
    this.trace = trace;
    this.current = new AtomicInteger();
    this.failsFast = failsFast;
    this.nextTrialNanos = new AtomicLong(System.nanoTime());
  }

  private Transport(Transport shared, String token) {
    this.addresses = shared.addresses;
    this.current = shared.current;
    this.token = () -> token;
    this.timeout = shared.timeout;
    this.http = shared.http;
    this.trace = Map::of;
    this.failsFast = shared.failsFast;
    this.nextTrialNanos = shared.nextTrialNanos;
  }

  /** For requests from any thread, which must not call the application's suppliers. */
  public Transport withToken(String fixed) {
    return new Transport(this, fixed);
  }

  /** The token that a request of this thread would have: empty for none. */
  public String token() {
    return checkToken(token.get());
  }

  private static HttpClient newHttpClient(boolean needsTls) {
    // Nothing here blocks the client's thread, so handing each response to a pool only costs time.
    HttpClient.Builder builder =
        HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .connectTimeout(CONNECT_WITHIN)
            .executor(Runnable::run);
    if (!needsTls) {
      // The default context reads all of the system's certificates.
      try {
        builder.sslContext(SSLContext.getInstance("TLS")).sslParameters(new SSLParameters());
      } catch (NoSuchAlgorithmException e) {
        throw new IllegalStateException("every JVM has TLS", e);
      }
    }
    return builder.build();
  }

  /** Returns a token as it is sent: empty for none. The JDK's own error would quote a bad one. */
  public static String checkToken(String token) {
    String text = token == null ? "" : token.strip();
    if (text.chars().anyMatch(c -> c < ' ' || c > '~')) {
      throw new IllegalArgumentException("the token holds characters that HTTP does not allow");
    }
    return text;
  }

  /** Escapes one segment of a path. */
  public static String escape(String segment) {
    if (segment.isEmpty() || segment.equals(".") || segment.equals("..")) {
      throw new IllegalArgumentException("`" + segment + "` is not a valid name");
    }
    return URLEncoder.encode(segment, UTF_8).replace("+", "%20");
  }

  /** How long a request is retried, beyond the time that the node needs for it. */
  public Duration timeout() {
    return timeout;
  }

  /** The headers with which a request of this thread continues its trace. */
  public Map<String, String> trace() {
    return Trace.current(trace);
  }

  /** Makes the attempts of a request. An interrupt ends them, and stays set. */
  public Response send(NodeRequest request) {
    return send(request, false);
  }

  /**
   * Is {@link #send}, but obeys the client's option {@code failFast}. It is for a request that asks
   * for new work, and not for one that ends work or repeats a request that may have arrived.
   */
  public Response sendOrFailFast(NodeRequest request) {
    if (isFailingFast() && !takeTrial()) {
      String why = "the last attempt to connect has failed at each address, so nothing was sent";
      return new Response(0, "", null, why, false);
    }
    return send(request, true);
  }

  /** Whether the client has the option {@code failFast}, and the node is known to be down. */
  public boolean isFailingFast() {
    return failsFast && addresses.stream().allMatch(address -> address.hasFailedToConnect);
  }

  private boolean takeTrial() {
    long now = System.nanoTime();
    long due = nextTrialNanos.get();
    return now - due >= 0 && nextTrialNanos.compareAndSet(due, now + TRIAL_EVERY.toNanos());
  }

  private Response send(NodeRequest request, boolean mayFailFast) {
    Duration limit = Objects.requireNonNullElse(request.timeout(), timeout);
    boolean isOneRound = limit.compareTo(ONE_ROUND) <= 0;
    Duration longest = request.nodeTime().plus(clamp(limit, ATTEMPT_MOST));
    Backoff backoff = new Backoff(Duration.ofMillis(50), request.nodeTime().plus(limit));
    HttpRequest.Builder prepared;
    try {
      prepared = prepare(request);
    } catch (RuntimeException e) {
      // The application's suppliers have failed. A caller that has opened a transaction must go on
      // to end it.
      return new Response(0, "", null, "the request was not sent: " + e, false);
    }
    List<String> faults = new ArrayList<>();
    Duration within = longest;
    boolean mayHaveArrived = false;
    int at = current.get();
    for (int rounds = 1; ; ) {
      Attempt attempt = attempt(addresses.get(at), prepared, request, within);
      Verdict verdict = attempt.verdict();
      Response last = attempt.response();
      mayHaveArrived |= verdict == Verdict.LOST;
      faults.add(addresses.get(at).base + ": " + last.why());
      String why = String.join("; ", faults);
      if (verdict == Verdict.FINAL || verdict == Verdict.BUSY) {
        current.set(at);
      } else if (!Interrupts.isSet()) {
        at = leave(at);
      }
      boolean goesOn =
          verdict != Verdict.FINAL
              && !Interrupts.isSet()
              && (isOneRound || !backoff.left().isNegative());
      if (goesOn && (verdict == Verdict.BUSY || faults.size() == addresses.size())) {
        boolean givesUp = mayFailFast && !mayHaveArrived && isFailingFast();
        goesOn = !isOneRound && !givesUp && rounds++ < ROUNDS_MAX && pause(backoff, attempt);
        faults.clear();
      }
      if (!goesOn) {
        return new Response(last.status(), last.body(), last.problem(), why, mayHaveArrived);
      }
      within = isOneRound ? longest : clamp(backoff.left(), longest);
    }
  }

  private static Duration clamp(Duration time, Duration most) {
    return time.compareTo(ATTEMPT_LEAST) < 0
        ? ATTEMPT_LEAST
        : time.compareTo(most) > 0 ? most : time;
  }

  /** Returns the index after one that has failed. Requests that fail together move on only once. */
  private int leave(int at) {
    int next = (at + 1) % addresses.size();
    current.compareAndSet(at, next);
    return next;
  }

  private boolean pause(Backoff backoff, Attempt attempt) {
    // A standby does not know when another node will be back.
    boolean obeys =
        attempt.verdict() == Verdict.BUSY
            || (addresses.size() == 1 && attempt.verdict() != Verdict.LOST);
    return obeys && attempt.retryAfter().matches("[0-9]{1,9}")
        ? backoff.pause(Duration.ofSeconds(Long.parseLong(attempt.retryAfter())))
        : backoff.pause();
  }

  /**
   * An application's client may prefer HTTP/2, as with a balancer that has TLS. The JDK sends no
   * pings, so all retries would share a dead connection for minutes.
   */
  static HttpRequest.Builder newRequest() {
    return HttpRequest.newBuilder().version(HttpClient.Version.HTTP_1_1);
  }

  private HttpRequest.Builder prepare(NodeRequest request) {
    HttpRequest.Builder builder = newRequest();
    request.headers().forEach(builder::setHeader);
    if (!request.headers().containsKey("traceparent")) {
      trace().forEach(builder::setHeader);
    }
    String bearer = token();
    if (!bearer.isEmpty()) {
      builder.setHeader("Authorization", "Bearer " + bearer);
    }
    if (request.body() == null) {
      return builder.method(request.method(), HttpRequest.BodyPublishers.noBody());
    }
    byte[] body = Json.write(request.body()).getBytes(UTF_8);
    builder.setHeader("Content-Type", "application/json");
    return builder.method(request.method(), HttpRequest.BodyPublishers.ofByteArray(body));
  }

  private Attempt attempt(
      NodeAddress node, HttpRequest.Builder prepared, NodeRequest request, Duration within) {
    if (Interrupts.isSet()) {
      return Attempt.failed(Verdict.UNAVAILABLE, "the thread is interrupted");
    }
    HttpRequest sent = prepared.uri(URI.create(node.base + request.path())).timeout(within).build();
    HttpResponse.BodyHandler<String> body = head -> new BoundedBody(clamp(within, ATTEMPT_MOST));
    try {
      HttpResponse<String> received =
          addresses.size() == 1 ? http.send(sent, body) : node.sendWatched(http, sent, body);
      node.hasFailedToConnect = false;
      return read(request, received);
    } catch (ConnectException | HttpConnectTimeoutException | SSLHandshakeException e) {
      node.hasFailedToConnect = true;
      // With this setting, the JDK may have sent the request on another connection before.
      boolean mayBeSecond = System.getProperty("jdk.httpclient.enableAllMethodRetry") != null;
      return Attempt.failed(mayBeSecond ? Verdict.LOST : Verdict.UNAVAILABLE, e.toString());
    } catch (IOException | RuntimeException e) {
      node.hasFailedToConnect = false;
      return Attempt.failed(Verdict.LOST, e.toString());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      return Attempt.failed(Verdict.LOST, "the thread is interrupted");
    }
  }

  private static Attempt read(NodeRequest request, HttpResponse<String> received) {
    int status = received.statusCode();
    JsonObject problem = status / 100 == 2 ? null : JsonObject.parse(received.body());
    if (problem != null
        && (problem.text(Wire.Problem.CODE).isEmpty()
            || problem.text(Wire.Problem.TITLE).isEmpty())) {
      problem = null;
    }
    String why = problem == null ? "HTTP status " + status : problem.text(Wire.Problem.DETAIL);
    Response response = new Response(status, received.body(), problem, why, false);
    String retryAfter = received.headers().firstValue("Retry-After").orElse("");
    return new Attempt(classify(request.method(), response), response, retryAfter);
  }

  /** Trusts only a node's own response that nothing has happened, and not a proxy's 503. */
  private static Verdict classify(String method, Response response) {
    int status = response.status();
    String code = response.code();
    if (!code.isEmpty()) {
      if (code.equals("no_snapshot")) {
        // The node has tried for as long as the request allows.
        return Verdict.FINAL;
      } else if (status == 429 || (status == 503 && code.equals("busy"))) {
        return Verdict.BUSY;
      } else if (status == 503) {
        return Verdict.UNAVAILABLE;
      }
      boolean mayPass =
          code.equals("not_written")
              || code.equals("unknown")
              || response.problem().flag(Wire.Problem.RETRYABLE);
      if (status == 500 && method.equals("GET") && !mayPass) {
        return Verdict.FINAL;
      }
    }
    return status == 408 || status >= 500 ? Verdict.LOST : Verdict.FINAL;
  }
}
