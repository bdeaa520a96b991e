package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.internal.Wire.AbortReason;
import dev.handfast.internal.Wire.AbortTransaction;
import dev.handfast.internal.Wire.BranchView;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Predicate;

/** Makes the requests of the one run that has opened a transaction. */
final class Opener implements Member {
  // How long the node holds back its response for `ack: applied`.
  private static final Duration APPLY_WAIT = Duration.ofSeconds(5);
  private static final String CALL_NOT_JOINED = "a call to another service has not joined";
  // The kinds of branches for which `ack: applied` does not wait.
  private static final Set<String> NOT_APPLIED = Set.of("step", "wait", "delivery");
  private static final Map<String, String> ACCEPTS_LEASE = Map.of("Handfast-Lease", "accept");

  /** The rows of the table in docs/reference/session-leases.md. */
  private enum CommitPath {
    OPEN,
    LEASED,
    DATABASE
  }

  private final Handfast client;
  private final NodeCalls calls;
  private final Request request;
  // With its own owner, a retry of this run is the same request, and another run is refused.
  private String owner;
  private String gid;
  private volatile JsonObject opened;
  private volatile BlockState state = BlockState.OPEN;
  // It is null if the client had no lease for this block.
  private LeasedBlock leased;
  private final ReentrantLock opening = new ReentrantLock();
  private boolean isTaken;
  // Whether the caller may want to read the writes of this run's SQL branches.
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
    return open(client.leases.slotForBlock(request), false);
  }

  /** See {@code Internals.openForMethod}. */
  Result openForMethod(String local) {
    return open(client.leases.slotForMethod(request, local), false);
  }

  private Result open(LeaseSlot slot, boolean isLeaseDemanded) {
    LeaseSlot.Start start =
        slot == null
            ? LeaseSlot.Start.WITHOUT_LEASE
            : slot.begin(SessionLeases.deadlineOf(request), isLeaseDemanded);
    leased = start.block();
    if (leased != null && leased.lease.templates.keySet().containsAll(request.sessionNames())) {
      gid = leased.gid;
      state = BlockState.LEASED;
      return null;
    }
    owner = Names.random();
    Map<String, Object> body = client.encode(request);
    body.put(Wire.BeginTransaction.OPEN, true);
    body.put(Wire.BeginTransaction.OWNER, owner);
    body.put(Wire.BeginTransaction.JOINABLE, !body.containsKey(Wire.BeginTransaction.ASK));
    hasWrites =
        request.list(Wire.BeginTransaction.BRANCHES, Branch.class).stream()
            .anyMatch(Branch::hasSql);
    Map<String, String> headers = start.acceptsLease() ? ACCEPTS_LEASE : Map.of();
    Response response = calls.postNamed(NodeCalls.TRANSACTIONS, headers, body, request.stepsTime());
    if (start.acceptsLease() && response.code().equals("take_lease")) {
      return open(slot, true);
    }
    gid = (String) body.get(Wire.BeginTransaction.GID);
    if (Interrupts.isSet() && response.mayHaveArrived() && !response.isSuccess()) {
      // It may hold locks. Only the response shows whether it is this run's to abort.
      response = calls.postToTidyUp(NodeCalls.TRANSACTIONS, body, Map.of()).afterLostAttempt();
    }
    // With `differs`, the gid is not that of another run of this block, and Outcome refuses it.
    isTaken =
        response.code().equals("other_content")
            && response.problem().texts(Wire.Problem.DIFFERS).isEmpty();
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

  /** Gives a leased block its record at the node. It then goes on as any other block. */
  void openLeased() {
    opening.lock();
    try {
      if (state != BlockState.LEASED && state != BlockState.OPENING) {
        return;
      }
      owner = owner == null ? Names.random() : owner;
      Object body = Map.of(Wire.OpenLeased.OWNER, owner, Wire.OpenLeased.LEASED, leased.work());
      Response response = calls.postOpen(gid, body, state == BlockState.OPENING);
      if (response.isSuccess() || response.mayHaveArrived()) {
        state = BlockState.OPENING;
      }
      Outcome seen = Outcome.of(gid, response);
      leased.dropLeaseAfter(seen);
      if (!seen.unlessRefused().isRunning()) {
        throw notOpen(seen);
      }
      opened = seen.view();
      state = BlockState.OPEN;
    } finally {
      opening.unlock();
    }
  }

  private void dropLeaseAfter(Outcome seen) {
    if (state == BlockState.LEASED) {
      leased.dropLeaseAfter(seen);
    }
  }

  static InterruptedException interrupted() {
    return new InterruptedException("the thread was interrupted");
  }

  private Result result(Outcome seen, boolean isRepeated) {
    isAborted = seen.isAborted();
    if (seen.isKnown()) {
      state = BlockState.ENDED;
    }
    if (isTaken && isAborted) {
      boolean isOutbox = request.fields.containsKey(Wire.BeginTransaction.ASK);
      String cure = isOutbox ? "use a new gid." : "use a new gid, or `Handfast.retry`.";
      throw new AbortedException(seen.abort(false, null), cure);
    }
    return seen.result(isRepeated, client.codec());
  }

  @Override
  public String add(Branch branch, Map<String, Object> body) {
    openLeased();
    if (branch.hasSql()) {
      hasWrites = true;
    }
    Response response = calls.postOrFailFast(gid, "/branches", body, branch.nodeTime());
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
        view.texts(BranchView.AFTER).stream()
            .map(name -> Outcome.branchOf(seen.view(), name))
            .anyMatch(
                earlier ->
                    earlier == null
                        || Set.of("", "prepare").contains(earlier.text(BranchView.KIND)));
    boolean isPassed = view.get(BranchView.SKIPPED) != null || view.get(BranchView.REFUSAL) != null;
    boolean isDone = Set.of("done", "resolved").contains(view.text(BranchView.STATE));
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
  public boolean hasLeaseFor(String name, String resource) {
    return state == BlockState.LEASED
        && leased.takes(name, resource)
        && !isNameTaken(name, resource);
  }

  @Override
  public Session beginLeased(String name, String resource, Begin begin) throws SQLException {
    return state == BlockState.LEASED ? leased.begin(name, resource, begin) : null;
  }

  @Override
  public void noteUnleasedBegin(String resource) {
    if (leased != null) {
      leased.noteUnleasedBegin(resource);
    }
  }

  private boolean isNameTaken(String name, String resource) {
    return request.sessionNames().contains(name) && !name.equals(resource);
  }

  @Override
  public SessionStatements addSession(String name, String resource) {
    if (isNameTaken(name, resource)) {
      throw new IllegalArgumentException(
          "the request's sessions have `" + name + "`: give this branch another name");
    }
    openLeased();
    JsonObject named = opened.object(Wire.Transaction.SESSIONS);
    if (named != null && named.object(name) != null) {
      return SessionStatements.of(named.object(name));
    }
    Response response =
        calls.postBranch(gid, Member.sessionBranch(name, resource), Map.of(), request.votesTime());
    SessionStatements session = Member.sessionIn(response);
    if (session == null) {
      throw notOpen(Outcome.of(gid, response).unlessRefused());
    }
    return session;
  }

  @Override
  public String ticket(int call) {
    openLeased();
    if (opened.text(Wire.Transaction.JOIN).isEmpty()) {
      throw new IllegalStateException("other services cannot join an outbox");
    }
    return opened.text(Wire.Transaction.JOIN) + "/call" + call;
  }

  private CommitPath path() {
    if (state != BlockState.LEASED) {
      return CommitPath.OPEN;
    }
    return leased.isDecidedByDatabase() ? CommitPath.DATABASE : CommitPath.LEASED;
  }

  /** Prepares the sessions, except one whose commit will be the decision. */
  void prepare(List<Session> sessions) throws SQLException {
    if (state == BlockState.OPENING) {
      openLeased();
    }
    boolean firstDecides = path() == CommitPath.DATABASE;
    for (Session session : sessions.subList(firstDecides ? 1 : 0, sessions.size())) {
      session.prepare(firstDecides || session.isOwnCommit());
    }
  }

  /**
   * Commits, after {@link #prepare}.
   *
   * @throws SQLException if the database that decides has refused, so that the caller must abort
   */
  Result commit(List<Session> sessions, List<String> joined) throws SQLException {
    Duration nodeTime = request.votesTime().plus(APPLY_WAIT);
    if (path() == CommitPath.DATABASE) {
      return decideInDatabase(nodeTime);
    }
    Map<String, Object> body = commitBody(!sessions.isEmpty(), joined);
    List<Session> own = sessions.stream().filter(Session::isOwnCommit).toList();
    if (own.isEmpty()) {
      return resultOfCommit(calls.post(commitRoute(), body, nodeTime), joined, null);
    }
    Map<String, Object> first = new LinkedHashMap<>(body);
    first.put(
        Wire.CommitTransaction.OWN_COMMITS, own.stream().map(session -> session.name).toList());
    long began = System.nanoTime();
    // No connection is kept through a pause: the node may need it gone, or the pool need it back.
    Response response =
        calls.transport.send(
            NodeRequest.of("POST", commitRoute(), first)
                .nodeTime(nodeTime)
                .timeout(Transport.ONE_ROUND));
    Outcome seen = Outcome.of(gid, response);
    if (response.status() == 200 && seen.isCommitted()) {
      body.remove(Wire.CommitTransaction.LEASED);
      return commitOwn(own, seen, own.size() < sessions.size() || !joined.isEmpty(), body);
    }
    own.forEach(Session::giveUp);
    dropLeaseAfter(seen);
    int status = response.status();
    boolean isTransient = status == 0 || status == 408 || status == 429 || status >= 500;
    if (response.isSuccess() || (isTransient && !calls.transport.timeout().isZero())) {
      boolean mayHaveArrived = response.isSuccess() || response.mayHaveArrived();
      Duration left = nodeTime.minusNanos(System.nanoTime() - began);
      response = calls.post(commitRoute(), body, left.isNegative() ? Duration.ZERO : left);
      response = mayHaveArrived ? response.afterLostAttempt() : response;
    }
    return resultOfCommit(response, joined, body);
  }

  private Result decideInDatabase(Duration nodeTime) throws SQLException {
    state = BlockState.DECIDING;
    try {
      Result result = leased.decide(client, nodeTime);
      state = BlockState.ENDED;
      return result;
    } catch (SQLException refused) {
      state = BlockState.LEASED;
      throw refused;
    }
  }

  private String commitRoute() {
    return NodeCalls.pathOf(gid) + ":commit";
  }

  private Map<String, Object> commitBody(boolean hasSessions, List<String> joined) {
    Map<String, Object> body =
        new LinkedHashMap<>(
            state == BlockState.OPEN
                ? Map.of(Wire.CommitTransaction.OWNER, owner, Wire.CommitTransaction.JOINED, joined)
                : Map.of(Wire.CommitTransaction.LEASED, leased.work()));
    boolean waits = hasSessions || hasWrites || !joined.isEmpty() || state == BlockState.LEASED;
    if (waits || request.fields.containsKey(Wire.BeginTransaction.ACK)) {
      body.put(
          Wire.CommitTransaction.ACK,
          request.fields.getOrDefault(Wire.BeginTransaction.ACK, "applied"));
    }
    return body;
  }

  /** The transaction has committed, whatever fails here. */
  private Result commitOwn(
      List<Session> own, Outcome decided, boolean hasOtherSessions, Map<String, Object> body) {
    List<String> applied = new ArrayList<>();
    for (Session session : own) {
      if (session.commit()) {
        applied.add(session.name);
      }
    }
    boolean isLeft = hasOtherSessions || hasWrites || applied.size() < own.size();
    for (JsonObject branch : decided.view().objects(Wire.Transaction.BRANCHES)) {
      isLeft |=
          !applied.contains(branch.text(BranchView.NAME))
              && !NOT_APPLIED.contains(branch.text(BranchView.KIND));
    }
    Outcome seen = decided;
    if (isLeft && body.get(Wire.CommitTransaction.ACK).equals("applied")) {
      seen = Outcome.of(gid, calls.post(commitRoute(), body, APPLY_WAIT));
    }
    return result(seen.isCommitted() ? seen : decided, false);
  }

  /**
   * {@code handBack} is the request that leaves this process's own commits to the node, or null.
   */
  private Result resultOfCommit(
      Response response, List<String> joined, Map<String, Object> handBack) {
    Outcome seen = Outcome.of(gid, response);
    dropLeaseAfter(seen);
    if (seen.refusal() != null) {
      // Without an abort, rows would stay locked until the deadline.
      throw abort(seen.refusal(), false, joined);
    } else if (seen.isCommitting()) {
      return new Result(gid, false, seen.view(), client.codec());
    } else if (seen.isRunning()) {
      seen = calls.await(gid, Duration.ZERO);
    } else if (response.code().equals("wrong_state") && !seen.isKnown()) {
      seen = calls.poll(gid, Duration.ZERO, Outcome::isKnown);
    }
    if (!seen.isKnown() && Interrupts.isSet()) {
      // The request may not have arrived. The node takes an abort only if it has not decided.
      seen = askForAbort(NodeCalls.BLOCK_FAILED, false);
      if (handBack != null && !seen.isAborted()) {
        // The node would wait for those commits, and the caller's next read would miss the rows.
        Outcome applied = Outcome.of(gid, calls.postToTidyUp(commitRoute(), handBack, Map.of()));
        seen = applied.isKnown() ? applied : seen;
      }
    }
    return result(seen, false);
  }

  /** Reports an outbox's local commit. If the node misses that, it asks at the deadline. */
  Outcome commitOutbox() {
    return Outcome.of(gid, calls.postToTidyUp(commitRoute(), Map.of(), Map.of()));
  }

  /**
   * Aborts a run whose commit request, if any, has certainly had no effect. Nobody else can commit
   * it, so the abort is certain even if the node does not respond.
   */
  AbortedException abort(Throwable cause, boolean hasConflict, List<String> joined) {
    boolean isForCall = cause instanceof JoinCall.NoReportException;
    Outcome seen = askForAbort(isForCall ? CALL_NOT_JOINED : NodeCalls.BLOCK_FAILED, hasConflict);
    if (seen.isCommitted()) {
      throw new UnknownOutcomeException(
          gid, "somebody else committed it before its block was done");
    }
    state = BlockState.ENDED;
    isAborted = seen.isAborted();
    if (cause instanceof AbortedException same && same.gid().equals(gid)) {
      return same;
    }
    String unreported = isAborted ? unreportedBranch(seen.view(), joined) : null;
    if (unreported != null) {
      Map<String, Object> reason =
          Map.of(
              AbortReason.CODE,
              "unreported_branch",
              AbortReason.MESSAGE,
              CALL_NOT_JOINED,
              AbortReason.BRANCH,
              unreported);
      return new AbortedException(gid, new JsonObject(reason), true, cause);
    }
    Throwable known = cause;
    if (cause instanceof UnknownOutcomeException unknown && gid.equals(unknown.gid())) {
      // The result of a step was unknown, but that of the transaction no longer is.
      known = Interrupts.isSet() ? interrupted() : new IOException(unknown.why);
    }
    return isAborted ? seen.abort(hasConflict, known) : AbortedException.unconfirmed(gid, known);
  }

  private Outcome askForAbort(String reason, boolean isRetryable) {
    Map<String, Object> body =
        new LinkedHashMap<>(
            Map.of(AbortTransaction.REASON, reason, AbortTransaction.RETRYABLE, isRetryable));
    if (state == BlockState.LEASED) {
      body.put(AbortTransaction.LEASED, leased.work());
    }
    // The node only explains a local rollback, which is not worth waiting for its return.
    boolean asksOnce = state == BlockState.LEASED && leased.isLocal() && !Interrupts.isSet();
    Outcome seen =
        asksOnce ? calls.askForAbortOnce(gid, body) : calls.askForAbort(gid, Map.of(), body);
    dropLeaseAfter(seen);
    return seen;
  }

  /** The branch for which a commit would have aborted, after the abort for a call; or null. */
  private static String unreportedBranch(JsonObject view, List<String> joined) {
    JsonObject reason = view.object(Wire.Transaction.REASON);
    // With another reason, the block has failed, or a service or the node has aborted first.
    if (reason == null || !reason.text(AbortReason.MESSAGE).startsWith(CALL_NOT_JOINED)) {
      return null;
    }
    return view.objects(Wire.Transaction.BRANCHES).stream()
        .filter(branch -> !branch.text(BranchView.JOINED_BY).isEmpty())
        .map(branch -> branch.text(BranchView.NAME))
        .filter(name -> !joined.contains(name))
        .findFirst()
        .orElse(null);
  }
}
