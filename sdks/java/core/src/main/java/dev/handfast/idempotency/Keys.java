package dev.handfast.idempotency;

import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.Durations;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Renewal;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Semaphore;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The keys of one service at a node: what happens to a request before it runs. */
final class Keys {
  static final System.Logger LOG = System.getLogger("dev.handfast");

  private static final String POLL_ROOT = "/.handfast/keys/";
  private static final Pattern POLLED =
      Pattern.compile(Pattern.quote(POLL_ROOT) + "([^/]+)/([A-Z]+)(/.*)");
  // A structured field (RFC 8941), which may have parameters.
  private static final Pattern QUOTED_KEY =
      Pattern.compile("\"((?:[^\"\\\\]|\\\\[\"\\\\]){1,255})\"\\s*(?:;.*)?");
  // Some proxies cut requests after a minute or sooner.
  private static final long WAIT_MILLIS_MAX = 25_000;
  private static final int FOLLOW_UPS_MAX = 256;

  private final Transport transport;
  private final JsonCodec codec;
  private final String service;
  private final List<KeyRule> rules;
  private final Semaphore followUps = new Semaphore(FOLLOW_UPS_MAX);

  /** A request either runs, or gets a response at once. */
  sealed interface Admission permits Reply, Admitted {}

  /** The run is null if the request runs without the node. */
  record Admitted(KeyRun run) implements Admission {}

  Keys(Handfast client, String service, List<KeyRule> ownRules) {
    if (!service.matches("(?!\\.\\.?$)[!-~]{1,200}")) {
      throw new IllegalArgumentException(
          "the service's name must be 1 to 200 of visible ASCII, without spaces");
    }
    rules = new ArrayList<>();
    for (KeyRule rule : ownRules) {
      rule.require(
          rules.stream().noneMatch(earlier -> earlier.route.hides(rule.route)),
          "it never applies, because an earlier rule does: change the order");
      rules.add(rule);
    }
    KeyRule last = KeyRule.all();
    if (rules.stream().noneMatch(earlier -> earlier.route.hides(last.route))) {
      rules.add(last);
    }
    this.transport = Internals.get().transport(client);
    this.codec = client.codec();
    this.service = service;
  }

  private Keys(Keys original, List<KeyRule> rules) {
    this.transport = original.transport;
    this.codec = original.codec;
    this.service = original.service;
    this.rules = rules;
  }

  /** Returns a copy in which each rule that names no caller has this one. */
  Keys withCaller(String... sources) {
    return new Keys(
        this, rules.stream().map(rule -> lacksCaller(rule) ? rule.caller(sources) : rule).toList());
  }

  Optional<KeyRule> ruleWithoutCaller() {
    return rules.stream().filter(Keys::lacksCaller).findFirst();
  }

  private static boolean lacksCaller(KeyRule rule) {
    return !rule.isExempt && !rule.isCallerExplicit;
  }

  KeyRule ruleFor(String method, String decodedPath) {
    return rules.stream().filter(it -> it.route.matches(method, decodedPath)).findFirst().get();
  }

  /** Returns null unless the header is there once, and is a valid key. */
  private static String keyIn(List<String> values) {
    String text = values.size() == 1 ? values.get(0) : "";
    Matcher quoted = QUOTED_KEY.matcher(text);
    if (quoted.matches()) {
      return validOrNull(quoted.group(1).replaceAll("\\\\(.)", "$1"));
    }
    return text.matches("[^ \"\\\\]+") ? validOrNull(text) : null;
  }

  /** A key becomes a segment of a path, where dots have another meaning. */
  private static String validOrNull(String key) {
    return key.matches("(?!\\.\\.?$)[ -~]{1,255}") ? key : null;
  }

  Admission begin(KeyRule rule, RequestHead head, byte[] body) {
    String key = keyIn(head.values(rule.keyHeader));
    String caller = Fingerprint.callerOf(rule, head);
    if (key == null) {
      String form = "` must be sent once, with 1 to 255 of visible ASCII, other than . and ..";
      return Refusal.KEY_INVALID.reply(rule, "`" + rule.keyHeader + form);
    } else if (caller == null && rule.isCallerRequired) {
      String detail = "The request has none of these: " + String.join(", ", rule.caller) + ".";
      return Refusal.CALLER_MISSING.reply(rule, detail);
    }
    Fingerprint fingerprint = Fingerprint.of(rule, head, body);
    Map<String, Object> begin = bodyOf(fingerprint.parts(), caller, head);
    begin.put(Wire.BeginKey.IF_UNKNOWN, rule.runsIfUnknown ? "run" : "refuse");
    begin.put(Wire.BeginKey.REQUEST, UUID.randomUUID().toString());
    if (rule.lease != null) {
      begin.put(Wire.BeginKey.LEASE_MS, rule.lease.toMillis());
    }
    if (rule.retain != null) {
      begin.put(Wire.BeginKey.RETAIN_MS, rule.retain.toMillis());
    }
    Response response = askAndWait(key, begin, rule.wait);
    JsonObject begun = bodyIn(response);
    if (begun != null) {
      return begun.text(Wire.BegunKey.STATE).equals("done")
          ? Reply.replayed(rule, begun)
          : new Admitted(new KeyRun(transport, codec, rule, head, key, begun));
    } else if (response.code().equals("key_running") && rule.acceptsIfRunning) {
      String route = "/" + head.method() + head.path();
      return Reply.accepted(head.root() + POLL_ROOT + Transport.escape(key) + route);
    } else if (response.code().equals("key_reused")) {
      return reused(
          rule, response.problem().texts(Wire.Problem.DIFFERS), fingerprint.isOfWholeBody());
    } else if (isAboutKey(response)) {
      return refuse(rule, response.code());
    } else if (response.problem() != null && List.of(400, 413, 422).contains(response.status())) {
      String detail = response.problem().text(Wire.Problem.DETAIL) + ". The request did not run.";
      return Refusal.KEYS_REFUSED.reply(rule, detail);
    }
    LOG.log(Level.WARNING, "idempotency keys are not available: " + response.why());
    // A node that is busy may have recorded an earlier part of the wait.
    if (response.mayPass() && (response.mayHaveArrived() || response.status() != 0)) {
      followUp(key, begin);
    }
    return rule.runsWithoutStore ? new Admitted(null) : refuse(rule, "keys_away");
  }

  /** Responds to a poll for a long request. Returns null for any other address. */
  Reply poll(RequestHead head) {
    Matcher polled = POLLED.matcher(head.path());
    if (!polled.matches()) {
      return null;
    }
    KeyRule rule = ruleFor(polled.group(2), Route.decode(polled.group(3)));
    String key = validOrNull(Route.decode(polled.group(1)));
    // Nobody was given this address. It must not show responses to those who only know a key.
    if (!rule.acceptsIfRunning || key == null) {
      return refuse(rule, "no_such_key");
    }
    Map<String, String> route = Fingerprint.ofLook(rule, head, polled.group(2), polled.group(3));
    Response response =
        askOrFailFast(
            key,
            plus(bodyOf(route, Fingerprint.callerOf(rule, head), head), Wire.BeginKey.LOOK, true));
    JsonObject done = bodyIn(response);
    if (done != null) {
      return Reply.replayed(rule, done);
    } else if (response.code().equals("key_running")) {
      return Reply.accepted(head.root() + head.path());
    } else if (isAboutKey(response)) {
      return refuse(rule, response.code());
    }
    return refuse(rule, response.mayPass() ? "keys_away" : "no_such_key");
  }

  private static boolean isAboutKey(Response response) {
    return List.of("key_running", "key_unknown", "no_such_key").contains(response.code());
  }

  private static Reply refuse(KeyRule rule, String code) {
    return switch (code) {
      case "key_running" ->
          Refusal.KEY_RUNNING.reply(rule, "A request with the same key is being processed.");
      case "key_unknown" ->
          Refusal.KEY_UNKNOWN.reply(rule, "An earlier run of this request broke off.");
      case "no_such_key" ->
          Refusal.NO_SUCH_KEY.reply(
              rule, "It was never sent, it may be tried again, or its answer has expired.");
      default ->
          Refusal.KEYS_AWAY.reply(rule, "Their store does not answer. The request did not run.");
    };
  }

  private static Reply reused(KeyRule rule, List<String> differs, boolean isOfWholeBody) {
    // If the body's fields were not compared, they are not named.
    List<String> parts =
        differs.stream()
            .map(part -> isOfWholeBody && part.startsWith("body /") ? "body" : part)
            .distinct()
            .toList();
    String detail = "The key was used for a request with another " + String.join(", ", parts) + ".";
    return Refusal.KEY_REUSED.reply(rule, detail, Map.of(Wire.Problem.DIFFERS, parts));
  }

  private static Map<String, Object> bodyOf(
      Map<String, String> fingerprint, String caller, RequestHead head) {
    Map<String, Object> body = new HashMap<>(Map.of(Wire.BeginKey.FINGERPRINT, fingerprint));
    String former = Fingerprint.formerCallerOf(head);
    if (!former.equals(Objects.requireNonNullElse(caller, ""))) {
      body.put(Wire.BeginKey.FORMER_CALLER, former);
    }
    return caller == null ? body : plus(body, Wire.BeginKey.CALLER, caller);
  }

  private static Map<String, Object> plus(Map<String, Object> body, String name, Object value) {
    Map<String, Object> copy = new HashMap<>(body);
    copy.put(name, value);
    return copy;
  }

  private static JsonObject bodyIn(Response response) {
    return response.isSuccess() ? JsonObject.parse(response.body()) : null;
  }

  static String pathOf(String scope, String key) {
    return "/v1/keys/" + Transport.escape(scope) + "/" + Transport.escape(key);
  }

  private Response ask(String key, Map<String, Object> body) {
    return transport.send(beginRequest(key, body));
  }

  private Response askOrFailFast(String key, Map<String, Object> body) {
    return transport.sendOrFailFast(beginRequest(key, body));
  }

  private NodeRequest beginRequest(String key, Map<String, Object> body) {
    Duration wait = Duration.ofMillis((Long) body.getOrDefault(Wire.BeginKey.WAIT_MS, 0L));
    String path = pathOf(service, key) + ":begin";
    return NodeRequest.of("POST", path, body).nodeTime(wait);
  }

  private Response askAndWait(String key, Map<String, Object> begin, Duration wait) {
    long began = System.nanoTime();
    // The first request does not wait, so that a node that is away is noticed in time.
    Response response = askOrFailFast(key, begin);
    boolean wasLast = false;
    while (response.code().equals("key_running") && !wasLast) {
      long leftMillis = Durations.wholeMillis(wait.minusNanos(System.nanoTime() - began));
      wasLast = leftMillis <= WAIT_MILLIS_MAX;
      if (leftMillis > 0) {
        response =
            ask(key, plus(begin, Wire.BeginKey.WAIT_MS, Math.min(leftMillis, WAIT_MILLIS_MAX)));
      }
    }
    return response;
  }

  /** Ends a run that nobody works on. At the end of its lease, it would count as unknown. */
  private void followUp(String key, Map<String, Object> begin) {
    Runnable task =
        () -> {
          try {
            Backoff backoff = new Backoff(KeyRun.FIRST_PAUSE, KeyRun.KEEP_TRYING);
            boolean isDone;
            do {
              isDone = giveBack(key, plus(begin, Wire.BeginKey.IF_UNKNOWN, "refuse"));
            } while (!isDone && backoff.pause());
          } finally {
            followUps.release();
          }
        };
    if (followUps.tryAcquire()) {
      Renewal.runLater(0, task);
    }
  }

  /** Returns false if the node is still away. */
  private boolean giveBack(String key, Map<String, Object> begin) {
    // The look comes first, so that a begin that never arrived creates no key.
    Response response = ask(key, plus(begin, Wire.BeginKey.LOOK, true));
    if (response.code().equals("key_running")) {
      // The begin's `request` gets its own run, and no other.
      response = ask(key, begin);
      JsonObject run = bodyIn(response);
      if (run != null && run.text(Wire.BegunKey.STATE).equals("running")) {
        String path = pathOf(run.text(Wire.KeyRun.SCOPE), key) + ":complete";
        Object body =
            Map.of(
                Wire.CompleteKey.OWNER, run.text(Wire.KeyRun.OWNER), Wire.CompleteKey.END, "retry");
        response = transport.send(NodeRequest.of("POST", path, body));
      }
    }
    return response.isSuccess() || isAboutKey(response) || !response.mayPass();
  }
}
