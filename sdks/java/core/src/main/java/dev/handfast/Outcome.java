package dev.handfast;

import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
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
      view = response.problem().object("transaction");
    } else if (response.isSuccess()) {
      view = JsonObject.parse(response.body());
    }
    if (view != null && view.text("gid").equals(gid)) {
      return new Outcome(gid, view, response.why(), null);
    }
    // If other work has the gid, the node has accepted no earlier attempt either.
    boolean isTaken =
        response.code().equals("other_content") && !response.problem().texts("differs").isEmpty();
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
      if (view != null && view.text("gid").matches(".+:try[0-9]+")) {
        return new Outcome(view.text("gid"), view, response.why(), null);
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
    return view.objects("branches").stream()
        .filter(branch -> branch.text("name").equals(name))
        .findFirst()
        .orElse(null);
  }

  /** The output of a branch as JSON, with all digits of its numbers. */
  static String outputOf(JsonObject branch) {
    return branch.get("output_json") instanceof String exact
        ? exact
        : Json.write(branch.get("output"));
  }

  Outcome unlessRefused() {
    if (refusal != null) {
      throw refusal;
    }
    return this;
  }

  boolean isCommitted() {
    return view != null && view.text("outcome").equals("committed");
  }

  boolean isAborted() {
    return view != null && view.text("outcome").equals("aborted");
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
    return isRunning() && view.text("state").equals("committing");
  }

  boolean isKnownOrPaused() {
    return isKnown() || pausedStep().isPresent();
  }

  private Optional<JsonObject> pausedStep() {
    if (!isRunning()) {
      return Optional.empty();
    }
    return view.objects("branches").stream()
        .filter(branch -> branch.text("waits_for").equals("operator"))
        .findFirst();
  }

  boolean isWaiting() {
    return view != null && !view.list("waiting").isEmpty();
  }

  Result result(boolean isRepeated, JsonCodec codec) {
    if (!isCommitted()) {
      throw isAborted() ? abort(false, null) : unknown();
    }
    return new Result(gid, isRepeated, view, codec);
  }

  AbortedException abort(boolean hasConflict, Throwable cause) {
    JsonObject reason = view.object("reason");
    if (reason == null) {
      reason = new JsonObject(Map.of("code", "aborted", "message", "no reason is recorded"));
    }
    return new AbortedException(gid, reason, hasConflict, cause);
  }

  UnknownOutcomeException unknown() {
    JsonObject paused = pausedStep().orElse(null);
    if (paused != null) {
      return new PausedException(gid, paused.text("name"), paused.text("last_answer"));
    } else if (isWaiting()) {
      return new UnknownOutcomeException(
          gid, "it waits at `" + view.objects("waiting").get(0).text("branch") + "`");
    }
    return new UnknownOutcomeException(
        gid,
        view == null ? why : "it is not decided yet, but " + view.text("state") + lastFailure());
  }

  private String lastFailure() {
    return view.objects("branches").stream()
        .filter(it -> it.text("state").equals("working") && !it.text("last_answer").isEmpty())
        .map(it -> "; the last answer of `" + it.text("name") + "`: " + it.text("last_answer"))
        .findFirst()
        .orElse("");
  }
}
