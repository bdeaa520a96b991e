package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.JsonCodec;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Interrupts;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Renewal;
import dev.handfast.internal.Response;
import dev.handfast.internal.Sha256;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.lang.System.Logger.Level;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/** A request that runs under its idempotency key. It is the request's {@link #ATTRIBUTE}. */
public final class KeyRun {
  /** The name of the request's attribute. A request that runs without a key has none. */
  public static final String ATTRIBUTE = "handfast.run";

  static final Duration FIRST_PAUSE = Duration.ofMillis(250);
  static final Duration KEEP_TRYING = Duration.ofMinutes(10);
  // The only field of a step's result that is recorded as JSON text, and so keeps all digits.
  private static final String AS_TEXT = "handfast.json";
  // With these, a request was refused before it had an effect.
  private static final Set<Integer> RETRY_STATUSES =
      Set.of(
          308, 400, 401, 403, 405, 406, 408, 409, 411, 413, 414, 415, 421, 422, 423, 425, 426, 428,
          429, 431);

  private final Transport transport;
  private final JsonCodec codec;
  private final KeyRule rule;
  private final RequestHead head;
  private final String key;
  private final JsonObject grant;
  private final String path;
  private final Renewal renewal;
  private final Set<String> steps = ConcurrentHashMap.newKeySet();
  private volatile End end;

  /** How a request has ended. */
  public enum End {
    /** It has succeeded, and its response is stored. */
    DONE,
    /** It has failed, and its response is stored. */
    FAILED,
    /** Nothing has happened, so a retry runs again. */
    RETRY,
    /** Some of the work may have happened. */
    UNKNOWN
  }

  /** What has become of a response. */
  enum Storage {
    /** It is stored, or was not meant to be. */
    AS_INTENDED,
    NODE_AWAY,
    REFUSED,
    /** Another run has the key. */
    SUPERSEDED
  }

  /** One effect of a request. Send the key to the service that it calls. */
  @FunctionalInterface
  public interface Step<T, E extends Exception> {
    T run(String key) throws E;
  }

  KeyRun(
      Transport transport,
      JsonCodec codec,
      KeyRule rule,
      RequestHead head,
      String key,
      JsonObject grant) {
    this.transport = transport;
    this.codec = codec;
    this.rule = rule;
    this.head = head;
    this.key = key;
    this.grant = grant;
    this.path = Keys.pathOf(grant.text(Wire.KeyRun.SCOPE), key);
    Map<String, String> owner = Map.of(Wire.RenewKey.OWNER, grant.text(Wire.KeyRun.OWNER));
    this.renewal =
        new Renewal(
            transport,
            path + ":renew",
            owner,
            grant.number(Wire.KeyRun.LEASE_MS),
            System.nanoTime());
  }

  /** The number of this run. It is above 1 if an earlier one has ended without a response. */
  public int attempt() {
    return (int) grant.number(Wire.KeyRun.ATTEMPT);
  }

  /** A UUID for a call to another service, which is the same in every run of this request. */
  public String key(String name) {
    byte[][] texts =
        Stream.of(grant.text(Wire.KeyRun.SCOPE), key, name)
            .map(text -> Fingerprint.sized(text.getBytes(UTF_8)))
            .toArray(byte[][]::new);
    byte[] sum = Sha256.of(Fingerprint.joined(texts));
    // Version 8, and the variant of RFC 9562.
    sum[6] = (byte) (sum[6] & 0x0F | 0x80);
    sum[8] = (byte) (sum[8] & 0x3F | 0x80);
    ByteBuffer bits = ByteBuffer.wrap(sum);
    return new UUID(bits.getLong(), bits.getLong()).toString();
  }

  /** Says how the request has ended, if its status or exception does not. */
  public void end(End how) {
    end = Objects.requireNonNull(how);
  }

  /**
   * Runs the work and records its result as JSON, or returns the result of an earlier run.
   *
   * @throws UnknownOutcomeException if the work may be done, but is not recorded: let it pass
   */
  public <T, E extends Exception> T step(String name, Class<T> type, Step<T, E> work) throws E {
    if (!steps.add(name)) {
      throw new IllegalArgumentException("there is already a step `" + name + "`: rename one");
    }
    for (JsonObject point : grant.objects(Wire.KeyRun.POINTS)) {
      if (point.text(Wire.RecoveryPoint.NAME).equals(name)) {
        return codec.lossless().read(jsonOf(point.get(Wire.RecoveryPoint.DATA)), type);
      }
    }
    if (renewal.hasEnded()) {
      throw new UnknownOutcomeException(null, "the run has lost its key before `" + name + "`");
    }
    T result;
    try {
      result = work.run(key(name));
    } catch (Exception | Error e) {
      steps.remove(name);
      throw e;
    }
    record(name, Internals.get().wholeJson(codec, result));
    return result;
  }

  private static String jsonOf(Object data) {
    return data instanceof Map<?, ?> map
            && map.size() == 1
            && map.get(AS_TEXT) instanceof String text
        ? text
        : Json.write(data);
  }

  private void record(String name, String json) {
    Map<String, Object> point = new HashMap<>(Map.of(Wire.RecoveryPoint.NAME, name));
    Object tree = Json.parse(json);
    point.put(Wire.RecoveryPoint.DATA, isKeptExactly(tree) ? tree : Map.of(AS_TEXT, json));
    Object body =
        Map.of(
            Wire.CheckpointKey.OWNER,
            grant.text(Wire.KeyRun.OWNER),
            Wire.CheckpointKey.POINT,
            point);
    Duration lease = Duration.ofMillis(grant.number(Wire.KeyRun.LEASE_MS));
    Response response =
        transport.send(NodeRequest.of("POST", path + ":checkpoint", body).timeout(lease));
    if (!response.isSuccess()) {
      String why = "the result of the step `" + name + "` is not recorded: " + response.why();
      throw new UnknownOutcomeException(null, why);
    }
  }

  /** The node would round a long number, and drop the scale of a decimal. */
  private static boolean isKeptExactly(Object tree) {
    if (tree instanceof Map<?, ?> map) {
      return !map.containsKey(AS_TEXT) && map.values().stream().allMatch(KeyRun::isKeptExactly);
    } else if (tree instanceof List<?> items) {
      return items.stream().allMatch(KeyRun::isKeptExactly);
    }
    return tree instanceof Long || !(tree instanceof Number);
  }

  /** Ends the run with its response. */
  Storage complete(Reply reply) {
    End how = end == null ? endOf(reply) : end;
    if (how == End.RETRY || how == End.UNKNOWN) {
      finish(how, null);
      return Storage.AS_INTENDED;
    }
    Storage storage = finish(how, reply.toStored(rule));
    if (storage == Storage.REFUSED) {
      Storage omitted =
          finish(
              how,
              Map.of(
                  Wire.StoredResponse.STATUS, reply.status(), Wire.StoredResponse.OMITTED, true));
      storage = omitted == Storage.SUPERSEDED ? omitted : storage;
    }
    if (storage != Storage.AS_INTENDED) {
      Keys.LOG.log(Level.ERROR, "the response for the idempotency key `" + key + "` is not stored");
    }
    return storage;
  }

  /** Ends a run that has no response. */
  void breakOff() {
    finish(end == End.RETRY ? End.RETRY : End.UNKNOWN, null);
  }

  /** Ends a run that has thrown. */
  void breakOff(Throwable failure) {
    boolean keepsRefusals = rule.keep.contains(401) || rule.keep.contains(403);
    if (end == null && !keepsRefusals && SpringSecurity.isRefusal(failure)) {
      end = End.RETRY;
    }
    breakOff();
  }

  private End endOf(Reply reply) {
    int status = reply.status();
    boolean mayBeRetried = RETRY_STATUSES.contains(status) || (status == 307 && isRespelt(reply));
    if (rule.retry.contains(status) || (mayBeRetried && !rule.keep.contains(status))) {
      return End.RETRY;
    }
    return status < 400 ? End.DONE : End.FAILED;
  }

  /** Routers redirect to the same path with other slashes before any work. */
  private boolean isRespelt(Reply reply) {
    try {
      URI target = new URI(reply.headers().getOrDefault("location", "none:none"));
      return target.getRawPath() != null
          && Route.segments(target.getRawPath()).equals(Route.segments(head.root() + head.path()))
          && Objects.requireNonNullElse(target.getRawQuery(), "").equals(head.query());
    } catch (URISyntaxException e) {
      return false;
    }
  }

  private Storage finish(End how, Map<String, Object> response) {
    Map<String, Object> body =
        new HashMap<>(Map.of(Wire.CompleteKey.OWNER, grant.text(Wire.KeyRun.OWNER)));
    body.put(Wire.CompleteKey.END, how.name().toLowerCase(Locale.ROOT));
    if (response != null) {
      body.put(Wire.CompleteKey.RESPONSE, response);
    }
    NodeRequest request = NodeRequest.of("POST", path + ":complete", body);
    Storage storage = Interrupts.deferred(() -> tell(request));
    renewal.stop();
    if (storage == Storage.NODE_AWAY) {
      // Otherwise the lease would end, and nobody would know what became of the request.
      tellLater(request, new Backoff(FIRST_PAUSE, KEEP_TRYING));
    }
    return storage;
  }

  private void tellLater(NodeRequest request, Backoff backoff) {
    Renewal.runLater(
        0,
        () -> {
          if (backoff.pause() && tell(request) == Storage.NODE_AWAY) {
            tellLater(request, backoff);
          }
        });
  }

  private Storage tell(NodeRequest request) {
    Response response = transport.send(request);
    if (response.isSuccess()) {
      return Storage.AS_INTENDED;
    } else if (response.code().equals("key_superseded") || response.code().equals("key_ended")) {
      return Storage.SUPERSEDED;
    }
    return response.mayPass() ? Storage.NODE_AWAY : Storage.REFUSED;
  }
}
