package dev.handfast.saga;

/** Why a worker has interrupted a function. */
public enum StopReason {
  /** The function has run for longer than its timeout. */
  TIMEOUT("its timeout is over"),
  /** The run has aborted, for example because it was cancelled. */
  ABORTED("its run has aborted"),
  /** The node has given this attempt up, so another may be running. */
  LOST("its lease is lost"),
  /** The worker is stopping, and waits no longer. */
  SHUTDOWN("its worker is shutting down");

  final String explanation;

  StopReason(String explanation) {
    this.explanation = explanation;
  }
}
