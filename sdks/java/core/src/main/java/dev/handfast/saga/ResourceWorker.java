package dev.handfast.saga;

import dev.handfast.internal.JsonObject;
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
  private boolean isStopping;
  private boolean mayGetCalls;

  private interface Loop {
    void run() throws InterruptedException;
  }

  ResourceWorker(WorkerRequests requests, Map<String, Definition> definitions, int concurrency) {
    this.requests = requests;
    this.definitions = definitions;
    this.concurrency = concurrency;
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
      synchronized (this) {
        running.values().stream()
            .filter(call -> !call.isLost())
            .forEach(c -> leases.add(c.lease()));
        take = isStopping ? 0 : Math.max(0, concurrency - running.size());
        mayGetCalls = take > 0;
        int room = Math.max(0, WorkerRequests.LEASES_MAX - leases.size());
        results.leasesToRenew().stream().limit(room).forEach(leases::add);
      }
      try {
        JsonObject news = requests.poll(leases, take);
        if (news != null) {
          news.objects("calls").forEach(call -> begin(new WorkerCall(call, definitions)));
          news.objects("stop").forEach(stop -> stopCall(stop.text("lease"), stop.text("reason")));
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
    // The step of an overdue call may be undone by now.
    if (isStopping || requests.isOverdue()) {
      results.add(WorkerResult.notStarted(call.lease()));
    } else if (running.putIfAbsent(call.lease(), call) == null) {
      // The node also tells of the timeout, but it may be out of reach.
      Runnable expire = () -> call.cancellation.stop(StopReason.TIMEOUT);
      Future<?> timeout = timeouts.schedule(expire, call.timeoutMs(), TimeUnit.MILLISECONDS);
      functions.execute(() -> run(call, timeout));
    }
  }

  private void run(WorkerCall call, Future<?> timeout) {
    WorkerResult result;
    try {
      result = call.run();
    } catch (RuntimeException | Error e) {
      // The log has failed, or memory has run out. The lease must not be renewed for ever.
      result = WorkerResult.failed(call.lease(), e, null);
    }
    timeout.cancel(false);
    synchronized (this) {
      running.remove(call.lease());
      results.add(result);
      noteIfIdle();
    }
  }

  private synchronized void stopCall(String lease, String reason) {
    if (running.containsKey(lease)) {
      running.get(lease).stop(reason);
    } else if (reason.equals("lost")) {
      results.markLost(lease);
    }
  }

  private void noteIfIdle() {
    if (isStopping && !mayGetCalls && running.isEmpty()) {
      idle.complete(null);
    }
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
