package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;

/** The node has refused a request. */
public final class ProblemException extends HandfastException {
  private static final long serialVersionUID = 1;

  private final int status;
  private final String code;
  private final boolean retryable;

  ProblemException(JsonObject problem) {
    super(
        withCure(
            problem.text(Wire.Problem.TITLE) + ": " + problem.text(Wire.Problem.DETAIL),
            problem.text(Wire.Problem.CURE)),
        null);
    status = (int) problem.number(Wire.Problem.STATUS);
    code = problem.text(Wire.Problem.CODE);
    retryable = problem.flag(Wire.Problem.RETRYABLE);
  }

  ProblemException(ProblemException refusal, String cure) {
    super(withCure(refusal.getMessage(), cure), null);
    status = refusal.status;
    code = refusal.code;
    retryable = refusal.retryable;
  }

  /** Puts one full stop between the two, since a cause may or may not end with one. */
  static String withCure(String cause, String cure) {
    return cure.isEmpty() ? cause.strip() : cause.replaceFirst("\\.$", "") + ". " + cure;
  }

  /** The status of HTTP. */
  public int status() {
    return status;
  }

  /** A stable code, such as {@code too_late}, which the manual's list of errors explains. */
  public String code() {
    return code;
  }

  /** Whether the same request may succeed later. */
  public boolean retryable() {
    return retryable;
  }
}
