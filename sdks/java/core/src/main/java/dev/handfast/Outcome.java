package dev.handfast;

import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
import dev.handfast.internal.Wire;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * How a transaction has ended, as far as that is known.
 *
 * @param view null if the node has not shown the transaction, and then {@code why} has the reason
 * @param refusal null unless the request has certainly changed nothing
 */
record Outcome(String gid, JsonObject view, String why, HandfastException refusal) {
  /** Reads the response to a request that may have changed a transaction. */
  static Outcome of(String gid, Response response) {
    JsonObject view = null;
    if (response.problem() != null) {
      view = response.problem().object(Wire.Problem.TRANSACTION);
    } else if (response.isSuccess()) {
      view = JsonObject.parse(response.body());
    }
    if (view != null && view.text(Wire.Transaction.GID).equals(gid)) {
      return new Outcome(gid, view, response.why(), null);
    }
    // If other work has the gid, the node has accepted no earlier attempt either.
    boolean isTaken =
        response.code().equals("other_content")
            && !response.problem().texts(Wire.Problem.DIFFERS).isEmpty();
    boolean isRefused = isTaken || (!response.isSuccess() && !response.mayHaveArrived());
    return new Outcome(gid, null, response.why(), isRefused ? failureOf(response) : null);
  }

  /**
   * Is {@link #of} for a request to this path. After a restart, the repeated start of a saga shows
   * the undecided try under that try's own gid.
   */
  static Outcome ofStart(String path, String gid, Response response) {
    Outcome seen = of(gid, response);
    if (seen.view == null && response.status() == 202 && path.endsWith(":run")) {
      JsonObject view = JsonObject.parse(response.body());
      if (view != null && view.text(Wire.Transaction.GID).matches(".+:try[0-9]+")) {
        return new Outcome(view.text(Wire.Transaction.GID), view, response.why(), null);
      }
    }
    return seen;
  }

  /** The exception for a request that has certainly changed nothing. */
  static HandfastException failureOf(Response response) {
    return response.problem() == null || response.code().equals("unknown")
        ? new UnreachableException(response.why())
        : new ProblemException(response.problem());
  }

  static JsonObject branchOf(JsonObject view, String name) {
    return view.objects(Wire.Transaction.BRANCHES).stream()
        .filter(branch -> branch.text(Wire.BranchView.NAME).equals(name))
        .findFirst()
        .orElse(null);
  }

  /** The output of a branch as JSON, with all digits of its numbers. */
  static String outputOf(JsonObject branch) {
    return branch.get(Wire.BranchView.OUTPUT_JSON) instanceof String exact
        ? exact
        : Json.write(branch.get(Wire.BranchView.OUTPUT));
  }

  Outcome unlessRefused() {
    if (refusal != null) {
      throw refusal;
    }
    return this;
  }

  boolean isCommitted() {
    return view != null && view.text(Wire.Transaction.OUTCOME).equals("committed");
  }

  boolean isAborted() {
    return view != null && view.text(Wire.Transaction.OUTCOME).equals("aborted");
  }

  boolean isKnown() {
    return isCommitted() || isAborted();
  }

  /** Whether the node has the transaction, and has not decided it. */
  boolean isRunning() {
    return view != null && !isKnown();
  }

  /** Whether it is decided, and only a database is slow to apply it. */
  boolean isCommitting() {
    return isRunning() && view.text(Wire.Transaction.STATE).equals("committing");
  }

  boolean isKnownOrPaused() {
    return isKnown() || pausedStep().isPresent();
  }

  private Optional<JsonObject> pausedStep() {
    if (!isRunning()) {
      return Optional.empty();
    }
    return view.objects(Wire.Transaction.BRANCHES).stream()
        .filter(branch -> branch.text(Wire.BranchView.WAITS_FOR).equals("operator"))
        .findFirst();
  }

  boolean isWaiting() {
    return view != null && !view.list(Wire.Transaction.WAITING).isEmpty();
  }

  Result result(boolean isRepeated, JsonCodec codec) {
    if (!isCommitted()) {
      throw isAborted() ? abort(false, null) : unknown();
    }
    return new Result(gid, isRepeated, view, codec);
  }

  AbortedException abort(boolean hasConflict, Throwable cause) {
    JsonObject reason = view.object(Wire.Transaction.REASON);
    if (reason == null) {
      reason =
          new JsonObject(
              Map.of(
                  Wire.AbortReason.CODE,
                  "aborted",
                  Wire.AbortReason.MESSAGE,
                  "no reason is recorded"));
    }
    return new AbortedException(gid, reason, hasConflict, cause);
  }

  UnknownOutcomeException unknown() {
    JsonObject paused = pausedStep().orElse(null);
    if (paused != null) {
      return new PausedException(
          gid, paused.text(Wire.BranchView.NAME), paused.text(Wire.BranchView.LAST_ANSWER));
    } else if (isWaiting()) {
      return new UnknownOutcomeException(
          gid,
          "it waits at `"
              + view.objects(Wire.Transaction.WAITING).get(0).text(Wire.Waiting.BRANCH)
              + "`");
    } else if (view != null && view.object(Wire.Transaction.QUEUED) != null) {
      return new UnknownOutcomeException(gid, describeQueued(view.object(Wire.Transaction.QUEUED)));
    }
    return new UnknownOutcomeException(
        gid,
        view == null
            ? why
            : "it is not decided yet, but " + view.text(Wire.Transaction.STATE) + lastFailure());
  }

  private static String describeQueued(JsonObject queued) {
    StringBuilder text = new StringBuilder("it is queued");
    List<String> locks = queued.texts(Wire.QueuedRun.LOCKS);
    if (!locks.isEmpty()) {
      text.append(" for `").append(String.join("`, `", locks)).append('`');
    }
    if (!queued.text(Wire.QueuedRun.KEY).isEmpty()) {
      text.append(" under the key `").append(queued.text(Wire.QueuedRun.KEY)).append('`');
    }
    if (queued.get(Wire.QueuedRun.DELAYED_UNTIL_MS) instanceof Long time) {
      text.append(", with a delay until ").append(Instant.ofEpochMilli(time));
    }
    return text.toString();
  }

  private String lastFailure() {
    return view.objects(Wire.Transaction.BRANCHES).stream()
        .filter(
            it ->
                it.text(Wire.BranchView.STATE).equals("working")
                    && !it.text(Wire.BranchView.LAST_ANSWER).isEmpty())
        .map(
            it ->
                "; the last answer of `"
                    + it.text(Wire.BranchView.NAME)
                    + "`: "
                    + it.text(Wire.BranchView.LAST_ANSWER))
        .findFirst()
        .orElse("");
  }
}
