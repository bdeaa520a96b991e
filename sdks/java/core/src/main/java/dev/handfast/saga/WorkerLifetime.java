package dev.handfast.saga;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import dev.handfast.internal.NodeWait;
import java.lang.System.Logger.Level;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

/** A worker from one start to its end. */
final class WorkerLifetime {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  // How long a stopping worker waits for a node that is away, once its functions have ended.
  private static final long REPORT_WITHIN_MS = 30_000;
  private static final long END_AFTER_CANCEL_MS = 5000;

  final CompletableFuture<Void> ended = new CompletableFuture<>();

  private final List<ResourceWorker> workers = new ArrayList<>();
  private final Duration grace;
  private final CompletableFuture<Void> stopRequested = new CompletableFuture<>();
  private final CompletableFuture<Void> cancelRequested = new CompletableFuture<>();
  private final AtomicReference<Throwable> failure = new AtomicReference<>();
  // Null without a health address.
  private HealthServer probes;

  /** A null grace has no limit. */
  WorkerLifetime(Duration grace) {
    this.grace = grace;
  }

  void serveProbes(InetSocketAddress address) {
    probes = new HealthServer(address, Map.of("/livez", this::isHealthy, "/readyz", this::isReady));
  }

  synchronized boolean isHealthy() {
    return !ended.isDone() && workers.stream().allMatch(ResourceWorker::isHealthy);
  }

  private synchronized boolean isReady() {
    return isHealthy()
        && !isStopping()
        && !workers.isEmpty()
        && workers.stream().allMatch(ResourceWorker::reachesNode);
  }

  synchronized void start(List<ResourceWorker> ofResources) {
    workers.addAll(ofResources);
    if (isStopping()) {
      workers.forEach(ResourceWorker::stop);
    }
    workers.forEach(worker -> worker.start(this::fail));
    // This thread keeps the JVM alive in an application that is only a worker.
    Thread thread = new Thread(this::endAfterStop, "handfast-worker");
    thread.setDaemon(false);
    thread.start();
  }

  /** Returns no workers if a stop comes first. */
  List<ResourceWorker> awaitConnection(NodeWait<List<ResourceWorker>> wait) {
    return wait.await(this::isStopping).orElse(List.of());
  }

  /** Returns at once. */
  void startWhenConnected(NodeWait<List<ResourceWorker>> wait) {
    Runnable task =
        () -> {
          try {
            start(awaitConnection(wait));
          } catch (RuntimeException | Error e) {
            fail(e);
            end(e);
          }
        };
    Thread thread = new Thread(task, "handfast-worker-connect");
    thread.setDaemon(false);
    thread.start();
  }

  /** Lets the running functions finish. Returns false if that was requested before. */
  synchronized boolean stop() {
    if (isStopping()) {
      return false;
    }
    workers.forEach(ResourceWorker::stop);
    return stopRequested.complete(null);
  }

  boolean isStopping() {
    return stopRequested.isDone();
  }

  /** Stops, and interrupts the running functions. */
  void cancel() {
    stop();
    cancelRequested.complete(null);
  }

  private void fail(Throwable cause) {
    if (failure.compareAndSet(null, cause)) {
      LOG.log(Level.ERROR, "the worker cannot go on, and ends", cause);
      cancel();
    }
  }

  private void endAfterStop() {
    stopRequested.join();
    CompletableFuture<Void> givenUp = new CompletableFuture<>();
    all(worker -> worker.idle)
        .thenRun(() -> givenUp.completeOnTimeout(null, REPORT_WITHIN_MS, MILLISECONDS));
    if (grace != null) {
      cancelRequested.completeOnTimeout(null, grace.toMillis(), MILLISECONDS);
    }
    cancelRequested.thenRun(
        () -> {
          workers.forEach(ResourceWorker::cancelFunctions);
          givenUp.completeOnTimeout(null, END_AFTER_CANCEL_MS, MILLISECONDS);
        });
    CompletableFuture.anyOf(all(ResourceWorker::reported), givenUp).join();
    workers.forEach(ResourceWorker::close);
    end(failure.get());
  }

  /** The cause is null after an orderly stop. */
  void end(Throwable cause) {
    if (probes != null) {
      probes.close();
    }
    if (cause == null) {
      ended.complete(null);
    } else {
      ended.completeExceptionally(cause);
    }
  }

  private CompletableFuture<Void> all(Function<ResourceWorker, CompletableFuture<Void>> event) {
    return CompletableFuture.allOf(
        workers.stream().map(event).toArray(CompletableFuture<?>[]::new));
  }
}
