package dev.handfast.internal.barrier;

import dev.handfast.service.Handler.Response;
import java.util.Map;

/**
 * The result of a call.
 *
 * @param answer the body for this call and every duplicate, or null
 */
public record Settled(Verdict verdict, byte[] answer) {
  public enum Verdict {
    DONE,
    REFUSED,
    /** The work has only stored a job. */
    ACCEPTED,
    /** An undo or cancel of a branch that was never done. */
    EMPTY,
    /** Another attempt of an external step is running. */
    IN_PROGRESS,
    /** A do or try after its undo or cancel. */
    LATE,
    /** A confirm, but no try was done. */
    MISSING,
    /** A confirm after a cancel, or the reverse. */
    CONTRADICTED
  }

  // Otherwise a 409 could mean that an earlier attempt is still being processed.
  private static final Map<String, String> REFUSAL = Responses.mark("refused");

  public static Settled of(Verdict verdict) {
    return new Settled(verdict, null);
  }

  public Response toResponse() {
    return switch (verdict) {
      case DONE, EMPTY -> Responses.json(200, Responses.mark("done"), answer);
      case REFUSED -> Responses.json(409, REFUSAL, answer);
      case ACCEPTED -> Responses.json(202, Responses.mark("done"), null);
      case IN_PROGRESS ->
          Responses.problem(
              425, Responses.markForRetry("in-progress"), "in_progress", "An attempt is running.");
      case LATE -> Responses.problem(409, REFUSAL, "late_call", "The call came after its undo.");
      case MISSING -> Responses.failed(412, "no_try", "No try was done.");
      case CONTRADICTED ->
          Responses.failed(412, "contradicted", "The branch has ended the other way.");
    };
  }
}
