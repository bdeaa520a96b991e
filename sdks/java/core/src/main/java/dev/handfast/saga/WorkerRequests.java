package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Interrupts;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;

/** The requests of a worker to one resource. */
final class WorkerRequests {
  /** The most leases and results in one request. */
  static final int LEASES_MAX = 4096;

  private static final System.Logger LOG = System.getLogger("dev.handfast");
  // A 401 is not among them, because it passes when the token is replaced.
  private static final Set<Integer> FINAL_STATUSES = Set.of(400, 403, 404, 405, 409, 410, 413, 422);
  private static final Duration RESPONSE_WITHIN_MIN = Duration.ofSeconds(5);
  private static final long PAUSE_MS_MAX = 500;
  private static final int HOST_CHARACTERS_MAX = 32;

  private final Transport transport;
  private final String path;
  private final String name = newName();
  private final List<String> sagas;
  private final int capacity;
  private final AtomicBoolean isNodeAway = new AtomicBoolean();
  private volatile boolean isStopping;
  private volatile long leaseMs;
  private volatile long renewedAtNanos;

  WorkerRequests(Handfast client, String resource, Collection<String> sagas, int capacity) {
    this.transport = Internals.get().transport(client);
    this.path = "/v1/workers/" + Transport.escape(resource) + ":poll";
    this.sagas = List.copyOf(sagas);
    this.capacity = capacity;
  }

  /**
   * Takes nothing, and throws unless the node accepts the worker. A null timeout is the client's.
   */
  void introduce(Duration timeout, Map<String, Integer> stepLimits) {
    renewedAtNanos = System.nanoTime();
    NodeRequest request = request(Map.of(Wire.WorkerPoll.TAKE_BY_STEP, stepLimits));
    Response response = transport.send(request.timeout(timeout));
    leaseMs = bodyOf(response).number(Wire.WorkerOrders.LEASE_MS);
  }

  private static String newName() {
    String host = System.getenv().getOrDefault("HOSTNAME", "java").replaceAll("[^\\w.-]", "_");
    return host.substring(0, Math.min(host.length(), HOST_CHARACTERS_MAX))
        + ("-" + ProcessHandle.current().pid())
        + ("-" + UUID.randomUUID().toString().substring(0, 8));
  }

  long leaseMs() {
    return leaseMs;
  }

  /** Makes each later request say that the worker takes no more calls. */
  void markStopping() {
    isStopping = true;
  }

  /**
   * Renews the leases, and waits for calls or news. Returns as {@link #read} does. It gives the
   * lost leases to the listener first, so that a function that ends never sees the renewal without
   * its loss.
   */
  JsonObject poll(
      List<String> running, int take, Map<String, Integer> takeByStep, Consumer<String> onLost)
      throws InterruptedException {
    Map<String, Object> fields =
        Map.of(
            Wire.WorkerPoll.RUNNING, running,
            Wire.WorkerPoll.TAKE, take,
            Wire.WorkerPoll.TAKE_BY_STEP, takeByStep,
            Wire.WorkerPoll.WAIT_MS, leaseMs / 4);
    long sentAtNanos = System.nanoTime();
    JsonObject news = read(send(fields));
    if (news != null) {
      news.objects(Wire.WorkerOrders.STOP).stream()
          .filter(stop -> stop.text(Wire.WorkerStop.REASON).equals("lost"))
          .forEach(stop -> onLost.accept(stop.text(Wire.WorkerStop.LEASE)));
      renewedAtNanos = sentAtNanos;
      leaseMs = news.number(Wire.WorkerOrders.LEASE_MS);
    }
    return news;
  }

  /** Whether the leases of the last poll may have ended, as in a pause of this process. */
  boolean isSilent() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - renewedAtNanos) >= leaseMs;
  }

  Response report(List<WorkerResult> results) {
    return send(
        Map.of(Wire.WorkerPoll.RESULTS, results.stream().map(WorkerResult::fields).toList()));
  }

  /**
   * Returns the body of a success, or null after a pause if the request should be made again.
   *
   * @throws dev.handfast.ProblemException if the node will never accept this worker
   */
  JsonObject read(Response response) throws InterruptedException {
    JsonObject body = response.isSuccess() ? JsonObject.parse(response.body()) : null;
    if (body != null && body.number(Wire.WorkerOrders.LEASE_MS) > 0) {
      if (isNodeAway.compareAndSet(true, false)) {
        LOG.log(Level.INFO, "worker " + name + " works with the node again");
      }
      return body;
    } else if (response.problem() != null && FINAL_STATUSES.contains(response.status())) {
      return bodyOf(response);
    }
    if (!Interrupts.isSet() && isNodeAway.compareAndSet(false, true)) {
      String text = "worker %s cannot work with the node now, and keeps trying: %s";
      LOG.log(Level.WARNING, text.formatted(name, response.why()));
    }
    // A restarted node waits only one lease's time for the workers.
    long longestMs = Math.min(PAUSE_MS_MAX, leaseMs / 4);
    Thread.sleep(ThreadLocalRandom.current().nextLong(longestMs / 2, longestMs + 1));
    return null;
  }

  /** As for a GET, a failure leaves no outcome open that the application could ask for. */
  private static JsonObject bodyOf(Response response) {
    return Internals.get().decode(response, "GET");
  }

  /** Tries each address once, because a later attempt needs the leases of its own time. */
  private Response send(Map<String, Object> fields) {
    Duration nodeTime = Duration.ofMillis(Math.max(RESPONSE_WITHIN_MIN.toMillis(), leaseMs / 2));
    return transport.send(request(fields).nodeTime(nodeTime).timeout(Transport.ONE_ROUND));
  }

  private NodeRequest request(Map<String, Object> fields) {
    Map<String, Object> body =
        new HashMap<>(Map.of(Wire.WorkerPoll.TAKE, 0, Wire.WorkerPoll.WAIT_MS, 0));
    body.put(Wire.WorkerPoll.WORKER, name);
    body.put(Wire.WorkerPoll.SAGAS, sagas);
    body.put(Wire.WorkerPoll.CAPACITY, capacity);
    body.put(
        Wire.WorkerPoll.SILENT_MS,
        TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - renewedAtNanos));
    body.put(Wire.WorkerPoll.STOPPING, isStopping);
    body.putAll(fields);
    return NodeRequest.of("POST", path, body);
  }
}
