package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.internal.Internals;
import dev.handfast.internal.NodeWait;
import dev.handfast.internal.Transport;
import dev.handfast.internal.barrier.Barrier;
import dev.handfast.service.CallHook;
import dev.handfast.service.Database;
import dev.handfast.service.ErrorDescriber;
import java.net.InetSocketAddress;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import javax.sql.DataSource;

/**
 * Runs the functions of sagas that have no resource. It asks the node for calls, so it needs no web
 * server, and it outlives a node that is away.
 *
 * <pre>{@code
 * Worker.of(hf, order).concurrency(16).run(); // until SIGTERM
 * }</pre>
 */
public final class Worker implements AutoCloseable {
  /** How many functions run at once by default. */
  public static final int DEFAULT_CONCURRENCY = 64;

  private static final int CONCURRENCY_MAX = WorkerRequests.LEASES_MAX;

  private final Handfast client;
  private final Map<String, Definition> definitions;

  private int concurrency = DEFAULT_CONCURRENCY;
  private Duration grace;
  private Duration removeRowsAfter = OldRows.BLANK_AFTER;

  private InetSocketAddress healthAddress;
  // Null before a start, and after `close`.
  private WorkerLifetime lifetime;

  private Worker(Handfast client, Collection<? extends Saga<?>> sagas) {
    if (sagas.isEmpty()) {
      throw new IllegalArgumentException("a worker needs at least one saga");
    }
    for (Saga<?> saga : sagas) {
      if (!saga.runsInWorkers()) {
        throw new IllegalArgumentException(
            "saga %s has the resource `%s`: serve it with a SagaHandler, or declare a new version"
                    .formatted(saga, saga.resource)
                + " without a resource");
      }
    }
    this.client = Objects.requireNonNull(client, "client");
    this.definitions = Definition.serveAll(sagas, client.codec());
    definitions.values().forEach(it -> it.timings = Internals.get().timings(client));
  }

  /** Checks the declarations, which cannot change afterwards. It does not contact the node. */
  public static Worker of(Handfast client, Collection<? extends Saga<?>> sagas) {
    return new Worker(client, sagas);
  }

  public static Worker of(Handfast client, Saga<?>... sagas) {
    return of(client, List.of(sagas));
  }

  /** Sets how many functions run at once, for each resource of workers: 1 to 4,096. */
  public synchronized Worker concurrency(int functions) {
    checkNotStarted();
    if (functions < 1 || functions > CONCURRENCY_MAX) {
      throw new IllegalArgumentException("the concurrency must be 1 to " + CONCURRENCY_MAX);
    }
    concurrency = functions;
    return this;
  }

  /** Sets how long a stop waits before it interrupts the functions. The default is no limit. */
  public synchronized Worker grace(Duration time) {
    checkNotStarted();
    if (time.isNegative()) {
      throw new IllegalArgumentException("the grace cannot be negative");
    }
    grace = time;
    return this;
  }

  /**
   * Sets how long after a run's end the barrier keeps its steps' outputs: 3 days by default, and
   * half of the node's {@code retention_ms} at most. The rows themselves are deleted 14 days later.
   */
  public synchronized Worker removeBarrierRowsAfter(Duration time) {
    checkNotStarted();
    if (time.isNegative()) {
      throw new IllegalArgumentException("the time to keep the barrier's rows cannot be negative");
    }
    removeRowsAfter = time;
    return this;
  }

  /** Keeps the barrier's rows for ever, with their outputs. */
  public synchronized Worker keepBarrierRows() {
    checkNotStarted();
    removeRowsAfter = null;
    return this;
  }

  /** Sets the hook that runs around each function. */
  public synchronized Worker aroundCall(CallHook hook) {
    checkNotStarted();
    Objects.requireNonNull(hook, "hook");
    definitions.values().forEach(definition -> definition.hook = hook);
    return this;
  }

  /** Replaces the messages of each function's exception and its causes, before they are sent. */
  public synchronized Worker describeError(ErrorDescriber describer) {
    checkNotStarted();
    Objects.requireNonNull(describer, "describer");
    definitions.values().forEach(definition -> definition.describer = describer);
    return this;
  }

  /** Serves {@code /livez} and {@code /readyz} at this HOST:PORT while the worker runs. */
  public synchronized Worker healthAddress(String address) {
    checkNotStarted();
    healthAddress = HealthServer.parseAddress(address);
    return this;
  }

  /**
   * Whether the worker has started, has not ended, and has for each resource a place that no
   * function holds beyond its timeout. It does not depend on the node, which a restart would not
   * bring back.
   */
  public synchronized boolean isHealthy() {
    return lifetime != null && lifetime.isHealthy();
  }

  private void checkNotStarted() {
    if (lifetime != null) {
      throw new IllegalStateException("the worker has started: close it first");
    }
  }

  /**
   * Creates the barrier's table where a function needs it, stores the missing definitions, which
   * needs the role {@code operate}, and takes calls in the background until {@link #close}.
   *
   * <p>If the node is down, and {@code startWithoutNode} is not off, it returns, and connects in
   * the background. A refusal then fails {@link #ended}.
   *
   * @throws dev.handfast.HandfastException if the node is out of reach, or refuses the worker or a
   *     saga
   */
  public Worker start() {
    WorkerLifetime fresh = newLifetime();
    if (Internals.get().startsWithoutNode(client)) {
      begin(fresh, () -> connectNowOrLater(fresh));
    } else {
      begin(fresh, () -> fresh.start(connect(null)));
    }
    return this;
  }

  private void connectNowOrLater(WorkerLifetime fresh) {
    NodeWait<List<ResourceWorker>> wait = newWait();
    wait.tryOnce().ifPresentOrElse(fresh::start, () -> fresh.startWhenConnected(wait));
  }

  private synchronized WorkerLifetime newLifetime() {
    checkNotStarted();
    lifetime = new WorkerLifetime(grace);
    return lifetime;
  }

  private void begin(WorkerLifetime fresh, Runnable connectAndStart) {

    try {
      if (healthAddress != null) {
        fresh.serveProbes(healthAddress);
      }
      installBarriers();
      connectAndStart.run();
      if (removeRowsAfter != null) {
        new OldRows(client, definitions.values(), removeRowsAfter).removeUntil(fresh.ended);
      }
    } catch (RuntimeException | Error e) {
      fresh.end(e);
      forget(fresh);
      throw e;
    }
  }

  /** The timeout is that of the first request; null is the client's. */
  private List<ResourceWorker> connect(Duration timeout) {
    List<ResourceWorker> workers = new ArrayList<>();
    definitions.keySet().stream()
        .collect(Collectors.groupingBy(label -> definitions.get(label).saga().resource))
        .forEach(
            (resource, labels) -> {
              var requests = new WorkerRequests(client, resource, labels, concurrency);
              Map<String, Integer> stepLimits = new HashMap<>();
              labels.forEach(label -> stepLimits.putAll(definitions.get(label).stepLimits()));
              requests.introduce(timeout, stepLimits);
              workers.add(new ResourceWorker(requests, definitions, concurrency, stepLimits));
            });
    new Registration(client, definitions).run();
    return workers;
  }

  private NodeWait<List<ResourceWorker>> newWait() {
    return new NodeWait<>("the worker", () -> connect(Transport.ONE_ROUND));
  }

  private void installBarriers() {
    List<DataSource> sources =
        definitions.values().stream()
            .flatMap(Definition::barrierDatabases)
            .map(Database::dataSource)
            .distinct()
            .toList();
    for (DataSource source : sources) {
      try {
        // Installing again would need the right to create tables, and wait for running steps.
        if (!Barrier.isInstalled(source)) {
          Database.of(source).install();
        }
      } catch (SQLException e) {
        throw new IllegalStateException(
            "a function's database is out of reach, or lacks the table `handfast_barrier`: check"
                + " its DataSource, and call Database.install() as a user who may create tables, or"
                + " run the SQL from `handfast tables`",
            e);
      }
    }
  }

  /**
   * Starts as soon as the node is there, works until SIGTERM or SIGINT, and then lets its functions
   * finish. A second signal, or an interrupt of this thread, interrupts the functions.
   *
   * <p>An earlier handler of the application gets the signal too. Without one, the signal ends a
   * JVM that still runs 5 s after this thread and the main thread have ended, as a web server's
   * does.
   */
  public void run() {
    WorkerLifetime started = newLifetime();
    Runnable onSignal =
        () -> {
          if (!started.stop()) {
            started.cancel();
          }
        };
    Runnable onShutdown =
        () -> {
          started.stop();
          awaitEnd(started);
        };
    var signals = new StopSignals(onSignal, onShutdown);
    try (signals) {
      begin(started, () -> started.start(started.awaitConnection(newWait())));
      awaitEnd(started);
    }
  }

  /** Takes no more calls, and returns at once. */
  public synchronized void stop() {
    if (lifetime != null) {
      lifetime.stop();
    }
  }

  /** Completes when the worker has ended; with the exception, if the node has refused it. */
  public synchronized CompletableFuture<Void> ended() {
    return lifetime == null ? CompletableFuture.completedFuture(null) : lifetime.ended.copy();
  }

  /**
   * Takes no more calls, waits for the running functions, and reports their results. After the
   * grace, or an interrupt of this thread, it interrupts them and waits 5 s more. It can then start
   * again. Unless it is stopping already, it first works for up to 10 s on the undos and deliveries
   * of runs that are decided.
   *
   * @throws dev.handfast.ProblemException if the worker had ended because the node refused it
   */
  @Override
  public void close() {
    WorkerLifetime started;
    synchronized (this) {
      started = lifetime;
    }
    if (started != null) {
      if (!started.isStopping()) {
        new DecidedRuns(client, definitions.keySet()).await(grace, started::isStopping);
      }
      started.stop();
      awaitEnd(started);
    }
  }

  private void awaitEnd(WorkerLifetime started) {
    try {
      try {
        started.ended.get();
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
        started.cancel();
        started.ended.join();
      }
    } catch (ExecutionException | CompletionException e) {
      throw e.getCause() instanceof RuntimeException failure
          ? failure
          : new IllegalStateException("the worker has failed", e.getCause());
    } finally {
      forget(started);
    }
  }

  private synchronized void forget(WorkerLifetime ended) {
    lifetime = lifetime == ended ? null : lifetime;
  }
}
