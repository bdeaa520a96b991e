package dev.handfast.event;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.Handfast;
import dev.handfast.internal.Internals;
import dev.handfast.internal.NodeWait;
import dev.handfast.internal.Timings;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/**
 * Handles events on a thread of its own, which outlives a node that is away, and keeps the JVM
 * alive until it is stopped. The Spring Boot starter starts and stops each bean of this type.
 */
public abstract sealed class EventConsumer implements AutoCloseable permits GroupWorker, ReadModel {
  static final System.Logger LOG = System.getLogger("dev.handfast");

  private final Handfast client;
  private final String name;
  private volatile CompletableFuture<Void> end = CompletableFuture.completedFuture(null);
  private volatile boolean isStopping;

  /** Handles an event in a local transaction, which it must not end. */
  @FunctionalInterface
  public interface Work {
    void run(Connection connection, StoredEvent event) throws Exception;
  }

  EventConsumer(Handfast client, String name) {
    this.client = client;
    this.name = name;
  }

  /** Creates what it needs, and returns the loop, which ends once {@link #isStopping}. */
  abstract Runnable prepare() throws SQLException;

  /**
   * Begins to handle events. It throws if the node or the database is away, or refuses it. If the
   * node is down and the client has {@code startWithoutNode}, it returns, and connects in the
   * background; a refusal then fails {@link #ended}.
   */
  public synchronized EventConsumer start() {
    checkNotStarted();
    isStopping = false;
    Runnable loop = Internals.get().startsWithoutNode(client) ? prepareNowOrLater() : prepareNow();
    CompletableFuture<Void> ofThisStart = new CompletableFuture<>();
    end = ofThisStart;
    newThread(() -> run(loop, ofThisStart)).start();
    return this;
  }

  private Runnable prepareNow() {
    try {
      return prepare();
    } catch (SQLException e) {
      throw new IllegalStateException(this + " cannot use its database: " + e.getMessage(), e);
    }
  }

  private Runnable prepareNowOrLater() {
    NodeWait<Runnable> wait = NodeWait.afterProbe(client, name, this::prepareNow);
    Runnable waitAndLoop = () -> wait.await(this::isStopping).ifPresent(Runnable::run);
    return wait.tryOnce().orElse(waitAndLoop);
  }

  private void run(Runnable loop, CompletableFuture<Void> ofThisStart) {
    try {
      loop.run();
      ofThisStart.complete(null);
    } catch (RuntimeException | Error e) {
      LOG.log(Level.ERROR, this + " has ended, and handles no more events", e);
      ofThisStart.completeExceptionally(e);
    }
  }

  /** Runs the handler for one event, and reports its time. */
  final void measure(String kind, String consumer, GroupWorker.Handler handler, StoredEvent event)
      throws Exception {
    long began = System.nanoTime();
    String outcome = "failed";
    try {
      handler.handle(event);
      outcome = "done";
    } finally {
      Internals.get()
          .timings(client)
          .record(
              Timings.Kind.EVENT, began, "kind", kind, "consumer", consumer, "outcome", outcome);
    }
  }

  final Thread newThread(Runnable task) {
    Thread thread = new Thread(task, "handfast " + name);
    thread.setDaemon(false);
    return thread;
  }

  final void checkNotStarted() {
    if (!end.isDone()) {
      throw new IllegalStateException(this + " has started: close it first");
    }
  }

  final boolean isStopping() {
    return isStopping;
  }

  /** Completes when it has stopped, or fails with the refusal that no retry would help. */
  public final CompletableFuture<Void> ended() {
    return end.copy();
  }

  /** Lets it finish the events that it has begun, and returns at once. A handler may call this. */
  public final void stop() {
    isStopping = true;
  }

  /** Stops it, and waits for its end. An interrupt ends the wait, and stays set. */
  @Override
  public final void close() {
    stop();
    try {
      end.get();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    } catch (ExecutionException e) {
      throw new IllegalStateException(this + " had failed", e.getCause());
    }
  }

  /** The text of a failure, within the node's limit. */
  static String reasonOf(Throwable failure) {
    int[] points = failure.toString().codePoints().limit(250).toArray();
    // The node refuses half a surrogate pair, which UTF-8 replaces.
    return new String(new String(points, 0, points.length).getBytes(UTF_8), UTF_8);
  }

  @Override
  public final String toString() {
    return name;
  }
}
