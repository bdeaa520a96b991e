package dev.handfast;

/** A step has used up its retries, and its run waits for an operator. The run may still commit. */
public final class PausedException extends UnknownOutcomeException {
  private static final long serialVersionUID = 1;

  private final String step;
  private final String exception;

  PausedException(String gid, String step, String exception) {
    super(
        gid,
        "it is paused at `%s` until `handfast tx retry %s`: %s".formatted(step, gid, exception));
    this.step = step;
    this.exception = exception;
  }

  /** The name of the paused step; the first, if there are several. */
  public String step() {
    return step;
  }

  /** Describes the step's last failure, for people. */
  public String exception() {
    return exception;
  }
}
