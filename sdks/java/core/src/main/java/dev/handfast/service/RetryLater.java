package dev.handfast.service;

import java.time.Duration;
import java.util.Objects;

/**
 * Asks the node to call a saga's function or a handler again after a time, up to the run's
 * deadline. The work's changes are rolled back. That uses none of a step's attempts, but the wait
 * counts against its {@link dev.handfast.Retry#within}.
 *
 * <p>It also counts as the cause of another exception.
 */
public final class RetryLater extends RuntimeException {
  private static final long serialVersionUID = 1;

  private final Duration after;

  public RetryLater(Duration after) {
    this(after, "not now");
  }

  /** The node shows the message of a function in a worker to operators. */
  public RetryLater(Duration after, String message) {
    super(message, null, false, false);
    this.after = Objects.requireNonNull(after, "after");
  }

  /** The time until the next call. */
  public Duration after() {
    return after;
  }
}
