package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
import java.io.IOException;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;

/** Makes the requests of the one run that has opened a transaction. */
final class Opener implements Member {
  // How long the node holds back its response for `ack: applied`.
  private static final Duration APPLY_WAIT = Duration.ofSeconds(5);
  private static final String CALL_NOT_JOINED = "a call to another service has not joined";

  private final Handfast client;
  private final NodeCalls calls;
  private final Request request;
  // With its own owner, a retry of this run is the same request, and another run is refused.
  private final String owner = Names.random();
  private String gid;
  private JsonObject opened;
  private boolean isTaken;
  // Whether the caller may want to read this run's writes in a database.
  private volatile boolean hasWrites;
  private volatile boolean isAborted;

  Opener(Handfast client, Request request) {
    this.client = client;
    this.calls = client.calls;
    this.request = request;
  }

  @Override
  public Handfast client() {
    return client;
  }

  @Override
  public String gid() {
    return gid;
  }

  Request request() {
    return request;
  }

  /** Whether another run had opened the gid before. */
  boolean isTaken() {
    return isTaken;
  }

  /** Whether the node has said that the transaction is aborted. */
  boolean isAborted() {
    return isAborted;
  }

  /** Returns null if the block must run, and else the result of an earlier run. */
  Result open() {
    Map<String, Object> body = client.encode(request);
    body.put("open", true);
    body.put("owner", owner);
    body.put("joinable", !body.containsKey("ask"));
    hasWrites = request.list("branches", Branch.class).stream().anyMatch(Branch::hasSql);
    Response response = calls.postNamed(NodeCalls.TRANSACTIONS, body, request.stepsTime());
    gid = (String) body.get("gid");
    if (Interrupts.isSet() && response.mayHaveArrived() && !response.isSuccess()) {
      // It may hold locks. Only the response shows whether it is this run's to abort.
      response = calls.postToTidyUp(NodeCalls.TRANSACTIONS, body, Map.of()).afterLostAttempt();
    }
    isTaken = response.code().equals("other_content");
    Outcome seen =
        isTaken ? calls.await(gid, Duration.ZERO) : Outcome.of(gid, response).unlessRefused();
    if (isTaken || !seen.isRunning()) {
      return result(seen, true);
    } else if (Interrupts.isSet()) {
      throw abort(interrupted(), false, List.of());
    }
    opened = seen.view();
    return null;
  }

  static InterruptedException interrupted() {
    return new InterruptedException("the thread was interrupted");
  }

  private Result result(Outcome seen, boolean isRepeated) {
    isAborted = seen.isAborted();
    return seen.result(isRepeated, client.codec());
  }

  @Override
  public String add(Branch branch, Map<String, Object> body) {
    if (branch.hasSql()) {
      hasWrites = true;
    }
    Response response = calls.post(NodeCalls.pathOf(gid) + "/branches", body, branch.nodeTime());
    Outcome seen = Outcome.of(gid, response).unlessRefused();
    Predicate<Outcome> isEnough = outcome -> outcome.isKnown() || reached(outcome, branch) != null;
    // The transaction's deadline ends a wait, so only a silent node ends this loop.
    for (boolean asks = seen.view() != null; asks && !isEnough.test(seen); ) {
      seen = calls.poll(gid, branch.nodeTime().plus(calls.transport.timeout()), isEnough);
      asks = seen.isWaiting() && !Interrupts.isSet();
    }
    JsonObject view = reached(seen, branch);
    if (view == null || !seen.isRunning()) {
      throw notOpen(seen);
    }
    return Outcome.outputOf(view);
  }

  /** Returns the branch if a step or wait is done, or any other branch is added. */
  private static JsonObject reached(Outcome seen, Branch branch) {
    JsonObject view = seen.view() == null ? null : Outcome.branchOf(seen.view(), branch.name());
    if (view == null) {
      return null;
    }
    // The turn of a step behind a branch that prepares comes after the commit request.
    boolean isLater =
        view.texts("after").stream()
            .map(name -> Outcome.branchOf(seen.view(), name))
            .anyMatch(
                earlier -> earlier == null || Set.of("", "prepare").contains(earlier.text("kind")));
    boolean isPassed = view.get("skipped") != null || view.get("refusal") != null;
    boolean isDone = Set.of("done", "resolved").contains(view.text("state"));
    return !branch.runsAtOnce() || isLater || isPassed || isDone ? view : null;
  }

  private RuntimeException notOpen(Outcome seen) {
    if (seen.isCommitted()) {
      return new UnknownOutcomeException(
          gid, "somebody else committed it before all its branches were added");
    }
    return seen.isAborted() ? seen.abort(false, null) : seen.unknown();
  }

  @Override
  public JsonObject addSession(String name, String resource) {
    hasWrites = true;
    if (request.sessionNames().contains(name) && !name.equals(resource)) {
      throw new IllegalArgumentException(
          "the request's sessions have `" + name + "`: give this branch another name");
    }
    JsonObject named = opened.object("sessions");
    if (named != null && named.object(name) != null) {
      return named.object(name);
    }
    Response response =
        calls.postBranch(gid, Member.sessionBranch(name, resource), Map.of(), request.votesTime());
    JsonObject session = Member.sessionIn(response);
    if (session == null) {
      throw notOpen(Outcome.of(gid, response).unlessRefused());
    }
    return session;
  }

  @Override
  public String ticket(int call) {
    if (opened.text("join").isEmpty()) {
      throw new IllegalStateException("other services cannot join an outbox");
    }
    return opened.text("join") + "/call" + call;
  }

  /** Asks for the commit, when all sessions are prepared. */
  Result commit(List<String> joined) {
    Map<String, Object> body = new LinkedHashMap<>(Map.of("owner", owner, "joined", joined));
    if (hasWrites || !joined.isEmpty() || request.fields.containsKey("ack")) {
      body.put("ack", request.fields.getOrDefault("ack", "applied"));
    }
    Response response =
        calls.post(NodeCalls.pathOf(gid) + ":commit", body, request.votesTime().plus(APPLY_WAIT));
    Outcome seen = Outcome.of(gid, response);
    if (seen.refusal() != null) {
      // Without an abort, rows would stay locked until the deadline.
      throw abort(seen.refusal(), false, joined);
    } else if (seen.isRunning() && seen.view().text("state").equals("committing")) {
      // It is decided, and only a database is slow to apply it.
      return new Result(gid, false, seen.view(), client.codec());
    } else if (seen.isRunning()) {
      seen = calls.await(gid, Duration.ZERO);
    } else if (response.code().equals("wrong_state") && !seen.isKnown()) {
      seen = calls.poll(gid, Duration.ZERO, Outcome::isKnown);
    }
    if (!seen.isKnown() && Interrupts.isSet()) {
      // The request may not have arrived. The node takes an abort only if it has not decided.
      seen = calls.askForAbort(gid, Map.of(), false);
    }
    return result(seen, false);
  }

  /** Reports an outbox's local commit. If the node misses that, it asks at the deadline. */
  Outcome commitOutbox() {
    return Outcome.of(
        gid, calls.postToTidyUp(NodeCalls.pathOf(gid) + ":commit", Map.of(), Map.of()));
  }

  /**
   * Aborts a run whose commit request, if any, has certainly had no effect. Nobody else can commit
   * it, so the abort is certain even if the node does not respond.
   */
  AbortedException abort(Throwable cause, boolean hasConflict, List<String> joined) {
    Outcome seen =
        cause instanceof JoinCall.NoReportException
            ? calls.askForAbort(gid, Map.of(), CALL_NOT_JOINED, hasConflict)
            : calls.askForAbort(gid, Map.of(), hasConflict);
    if (seen.isCommitted()) {
      throw new UnknownOutcomeException(
          gid, "somebody else committed it before its block was done");
    }
    isAborted = seen.isAborted();
    if (cause instanceof AbortedException same && same.gid().equals(gid)) {
      return same;
    }
    String unreported = isAborted ? unreportedBranch(seen.view(), joined) : null;
    if (unreported != null) {
      Map<String, Object> reason =
          Map.of("code", "unreported_branch", "message", CALL_NOT_JOINED, "branch", unreported);
      return new AbortedException(gid, new JsonObject(reason), true, cause);
    }
    Throwable known = cause;
    if (cause instanceof UnknownOutcomeException unknown && gid.equals(unknown.gid())) {
      // The result of a step was unknown, but that of the transaction no longer is.
      known = Interrupts.isSet() ? interrupted() : new IOException(unknown.why);
    }
    return isAborted ? seen.abort(hasConflict, known) : AbortedException.unconfirmed(gid, known);
  }

  /** The branch for which a commit would have aborted, after the abort for a call; or null. */
  private static String unreportedBranch(JsonObject view, List<String> joined) {
    JsonObject reason = view.object("reason");
    // With another reason, the block has failed, or a service or the node has aborted first.
    if (reason == null || !reason.text("message").startsWith(CALL_NOT_JOINED)) {
      return null;
    }
    return view.objects("branches").stream()
        .filter(branch -> !branch.text("joined_by").isEmpty())
        .map(branch -> branch.text("name"))
        .filter(name -> !joined.contains(name))
        .findFirst()
        .orElse(null);
  }
}
