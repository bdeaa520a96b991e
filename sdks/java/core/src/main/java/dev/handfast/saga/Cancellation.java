package dev.handfast.saga;

import dev.handfast.internal.jdbc.Guard;
import dev.handfast.service.Refused;
import java.sql.Connection;
import java.util.LinkedHashSet;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;

/**
 * Interrupts one call of a function. No interrupt outlasts the function, because the SDK must still
 * commit or record its result.
 */
final class Cancellation {
  private final Set<StopReason> reasons = new LinkedHashSet<>();
  // Null on the route, where nothing stops a function.
  private Thread thread;
  private Guard guard;
  private boolean hasBegun;

  /** Lets {@link #stop} interrupt the current thread, also while it waits for a connection. */
  synchronized void watchCurrentThread() {
    thread = Thread.currentThread();
  }

  /** Ends the interrupts, and clears one that is pending. */
  synchronized void unwatch() {
    if (thread != null) {
      Thread.interrupted();
    }
    thread = null;
  }

  /** Never blocks. Each reason interrupts once, so that a function can clean up. */
  synchronized void stop(StopReason reason) {
    if (reasons.add(reason) && thread != null) {
      thread.interrupt();
      if (guard != null) {
        // JDBC ignores interrupts, and cancels a statement through another connection.
        WorkerThreads.named("cancel").newThread(guard::cancel).start();
      }
    }
  }

  /** The first reason. */
  synchronized Optional<StopReason> reason() {
    return reasons.stream().findFirst();
  }

  /** Whether the application's function was called. */
  synchronized boolean hasBegun() {
    return hasBegun;
  }

  /** Calls the application's function. The connection is null unless it runs in a transaction. */
  <T> T call(Connection connection, Callable<T> function) throws Exception {
    try {
      begin(connection);
      return function.call();
    } catch (ExecutionException e) {
      // Future.get wraps a refusal in a checked exception, which would be retried.
      throw e.getCause() instanceof Refused refused ? refused : e;
    } finally {
      unwatch();
    }
  }

  /** As {@link #call}, but throws if the function was stopped, so that its changes roll back. */
  <T> T callUnlessStopped(Connection connection, Callable<T> function) throws Exception {
    T output = call(connection, function);
    if (reason().isPresent()) {
      throw new CancellationException("its transaction is rolled back");
    }
    return output;
  }

  private synchronized void begin(Connection connection) {
    if (!reasons.isEmpty()) {
      throw new CancellationException("it had not begun");
    }
    guard = connection == null ? null : Guard.of(connection);
    hasBegun = true;
  }
}
