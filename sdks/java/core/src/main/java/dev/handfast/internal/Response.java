package dev.handfast.internal;

/**
 * The response to the last attempt of a request.
 *
 * @param status 0 if there was none
 * @param problem the body, if a node has sent a problem, and else null
 * @param why describes the last round of attempts, for people
 * @param mayHaveArrived whether an attempt may have reached a node without a response coming back
 */
public record Response(
    int status, String body, JsonObject problem, String why, boolean mayHaveArrived) {
  public boolean isSuccess() {
    return status / 100 == 2;
  }

  /** The code of the problem, or an empty string. */
  public String code() {
    return problem == null ? "" : problem.text(Wire.Problem.CODE);
  }

  /** Whether a failure has to do with the node or the way to it, and not with the request. */
  public boolean mayPass() {
    boolean isFault = status >= 500 && !code().equals("events_unreadable");
    return problem == null
        || isFault
        || status == 408
        || status == 429
        || problem.flag(Wire.Problem.RETRYABLE);
  }

  /** The same response, after an earlier request that may have had an effect. */
  public Response afterLostAttempt() {
    return new Response(status, body, problem, why, true);
  }

  /** Shows no body, which may have a ticket. */
  @Override
  public String toString() {
    return why;
  }
}
