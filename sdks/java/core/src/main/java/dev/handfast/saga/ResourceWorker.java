package dev.handfast.saga;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * Takes and runs the calls of one resource. One thread polls and renews, another reports, and each
 * function has a thread of its own, so no function can delay a renewal.
 */
final class ResourceWorker {
  private static final System.Logger LOG = System.getLogger("dev.handfast");

  /** Completes when, after {@link #stop}, the last function has ended. */
  final CompletableFuture<Void> idle = new CompletableFuture<>();

  private final WorkerRequests requests;
  private final Map<String, Definition> definitions;
  private final int concurrency;
  private final ResultQueue results;
  private final ExecutorService functions =
      Executors.newCachedThreadPool(WorkerThreads.named("function"));
  private final ExecutorService loops = Executors.newCachedThreadPool(WorkerThreads.named("poll"));
  private final ScheduledThreadPoolExecutor timeouts =
      new ScheduledThreadPoolExecutor(1, WorkerThreads.named("timeout"));

  private final Map<String, WorkerCall> running = new HashMap<>();
  // For each step with a concurrency: the limit minus its running dos.
  private final Map<String, Integer> freeByStep;
  private boolean isStopping;
  private boolean mayGetCalls;

  private interface Loop {
    void run() throws InterruptedException;
  }

  ResourceWorker(
      WorkerRequests requests,
      Map<String, Definition> definitions,
      int concurrency,
      Map<String, Integer> stepLimits) {
    this.requests = requests;
    this.definitions = definitions;
    this.concurrency = concurrency;
    this.freeByStep = new HashMap<>(stepLimits);
    this.results = new ResultQueue(requests);
    timeouts.setRemoveOnCancelPolicy(true);
  }

  /** The listener hears of a failure after which this cannot go on. */
  void start(Consumer<Throwable> onFailure) {
    for (Loop loop : List.<Loop>of(this::pollUntilEnd, results::reportUntilDrained)) {
      loops.execute(
          () -> {
            try {
              loop.run();
            } catch (InterruptedException e) {
              // Only `close` interrupts these threads.
            } catch (RuntimeException | Error e) {
              onFailure.accept(e);
            }
          });
    }
  }

  private void pollUntilEnd() throws InterruptedException {
    while (!idle.isDone() || results.size() > 0) {
      List<String> leases = new ArrayList<>();
      int take;
      Map<String, Integer> takeByStep;
      synchronized (this) {
        running.values().stream()
            .filter(call -> !call.isLost())
            .forEach(c -> leases.add(c.lease()));
        take = isStopping ? 0 : Math.max(0, concurrency - running.size());
        takeByStep = Map.copyOf(freeByStep);
        mayGetCalls = take > 0;
        int room = Math.max(0, WorkerRequests.LEASES_MAX - leases.size());
        results.leasesToRenew().stream().limit(room).forEach(leases::add);
      }
      try {
        JsonObject news = requests.poll(leases, take, takeByStep, lease -> stopCall(lease, "lost"));
        if (news != null) {
          news.objects(Wire.WorkerOrders.CALLS)
              .forEach(call -> begin(new WorkerCall(call, definitions)));
          news.objects(Wire.WorkerOrders.STOP)
              .forEach(
                  stop ->
                      stopCall(
                          stop.text(Wire.WorkerStop.LEASE), stop.text(Wire.WorkerStop.REASON)));
        }
      } finally {
        endPoll();
      }
    }
  }

  private synchronized void endPoll() {
    mayGetCalls = false;
    noteIfIdle();
  }

  private synchronized void begin(WorkerCall call) {
    if (running.containsKey(call.lease())) {
      return;
    }
    boolean isStepFull = call.limitKey() != null && freeByStep.get(call.limitKey()) == 0;
    // After a silence, the call's step may be undone by now.
    if (isStopping || requests.isSilent() || isStepFull) {
      results.add(WorkerResult.notStarted(call.lease()));
      return;
    }
    running.put(call.lease(), call);
    freeByStep.computeIfPresent(call.limitKey(), (key, free) -> free - 1);
    // The node also tells of the timeout, but it may be out of reach.
    Future<?> timeout =
        timeouts.schedule(() -> expire(call), call.timeoutMs(), TimeUnit.MILLISECONDS);
    functions.execute(() -> run(call, timeout));
  }

  private void expire(WorkerCall call) {
    call.cancellation.stop(StopReason.TIMEOUT);
    Runnable warning = () -> warnIfRunning(call, "is overdue: make it end when it is interrupted");
    timeouts.schedule(warning, requests.leaseMs(), TimeUnit.MILLISECONDS);
  }

  private synchronized void warnIfRunning(WorkerCall call, String problem) {
    if (running.containsKey(call.lease())) {
      LOG.log(Level.WARNING, call + " " + problem + " (lease_ms is " + requests.leaseMs() + ")");
    }
  }

  private void run(WorkerCall call, Future<?> timeout) {
    WorkerResult result;
    try {
      result = call.run();
    } catch (RuntimeException | Error e) {
      // The log has failed, or memory has run out. The lease must not be renewed for ever.
      result = WorkerResult.failed(call.lease(), e, null, call.describer());
    }
    timeout.cancel(false);
    synchronized (this) {
      running.remove(call.lease());
      freeByStep.computeIfPresent(call.limitKey(), (key, free) -> free + 1);
      boolean isLate = call.hasBegunExternalStep() && (call.isLost() || requests.isSilent());
      results.add(isLate ? result.asLate(call.isLost()) : result);
      noteIfIdle();
    }
  }

  private synchronized void stopCall(String lease, String reason) {
    WorkerCall call = running.get(lease);
    if (call != null) {
      if (reason.equals("lost") && !call.isLost()) {
        warnIfRunning(call, "has lost its lease, and may run again");
      }
      call.stop(reason);
    } else if (reason.equals("lost")) {
      results.markLost(lease);
    }
  }

  private void noteIfIdle() {
    if (isStopping && !mayGetCalls && running.isEmpty()) {
      idle.complete(null);
    }
  }

  /** Whether it has a place that no function holds beyond its timeout. */
  synchronized boolean isHealthy() {
    return running.values().stream().filter(WorkerCall::isOverdue).count() < concurrency;
  }

  boolean reachesNode() {
    return !requests.isSilent();
  }

  /** Takes no more calls. */
  synchronized void stop() {
    isStopping = true;
    requests.markStopping();
    // It ends the request that waits for calls.
    loops.execute(() -> requests.report(List.of()));
    noteIfIdle();
  }

  /** Completes when, after {@link #stop}, the node has the result of the last function. */
  CompletableFuture<Void> reported() {
    return idle.thenCompose(ignored -> results.drain());
  }

  synchronized void cancelFunctions() {
    running.values().forEach(call -> call.cancellation.stop(StopReason.SHUTDOWN));
  }

  /** Ends the threads, except those of functions that still run. */
  synchronized void close() {
    if (!running.isEmpty() || results.size() > 0) {
      String text =
          "the worker ends with %d running functions and %d unreported results, so the node will"
              + " make these calls again";
      LOG.log(Level.WARNING, text.formatted(running.size(), results.size()));
    }
    loops.shutdownNow();
    timeouts.shutdownNow();
    functions.shutdown();
  }
}
