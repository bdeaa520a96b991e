package dev.handfast;

import dev.handfast.internal.Backoff;
import dev.handfast.internal.Interrupts;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
import dev.handfast.internal.Wire;
import dev.handfast.internal.jdbc.SqlErrors;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.ReentrantLock;
import java.util.regex.Pattern;

/** What a block has done under a leased gid, without the node's knowledge. */
final class LeasedBlock {
  private static final int SESSIONS_MAX = 10;
  // The node judges any other name at the join. At the commit, its branch would be prepared.
  private static final Pattern PLAIN_NAME = Pattern.compile("[A-Za-z0-9][\\w.-]{0,63}");

  final String gid;
  final SessionLease lease;
  private final int number;
  private final long deadline;
  // Sessions begin one at a time, and none after the node has been told which there are.
  private final ReentrantLock turn = new ReentrantLock();
  private final List<Session> sessions = new ArrayList<>();
  private volatile boolean takesSessions = true;
  // The resource whose leased begin has failed, or null.
  private volatile String failedResource;

  LeasedBlock(SessionLease lease, int number, Duration deadline) {
    this.gid = lease.gidPrefix + number;
    this.lease = lease;
    this.number = number;
    this.deadline = lease.ageMillis() + deadline.toMillis();
  }

  boolean takes(String name, String resource) {
    return takesSessions
        && lease.templates.containsKey(resource)
        && PLAIN_NAME.matcher(name).matches();
  }

  /** See {@link Member#beginLeased}. */
  Session begin(String name, String resource, Member.Begin begin) throws SQLException {
    turn.lock();
    try {
      if (!takes(name, resource)) {
        return null;
      }
      SessionTemplate template = lease.templates.get(resource);
      String first = (sessions.isEmpty() ? template : templateOf(0)).letter;
      var values = new SessionTemplate.Values(number, deadline, first, sessions.size(), "");
      Session session = begin.with(template.statements(values));
      sessions.add(session);
      takesSessions = sessions.size() < SESSIONS_MAX;
      return session;
    } catch (SQLException e) {
      takesSessions = false;
      failedResource = resource;
      throw e;
    } finally {
      turn.unlock();
    }
  }

  /**
   * Drops a lease that could not begin this session. Its failure alone does not show that the lease
   * is outdated: with a wrong pool, each block would take a new one.
   */
  void noteUnleasedBegin(String resource) {
    if (resource.equals(failedResource) || lease.unavailable.contains(resource)) {
      lease.drop();
    }
  }

  private SessionTemplate templateOf(int index) {
    return lease.templates.get(sessions.get(index).resource);
  }

  /** The field {@code leased} of a request. No session begins under the lease afterwards. */
  Map<String, Object> work() {
    turn.lock();
    try {
      takesSessions = false;
      return Map.of(
          Wire.LeasedWork.SECRET,
          lease.secret,
          Wire.LeasedWork.DEADLINE,
          deadline,
          Wire.LeasedWork.SESSIONS,
          branches());
    } finally {
      turn.unlock();
    }
  }

  private List<Map<String, Object>> branches() {
    List<Map<String, Object>> branches = new ArrayList<>();
    sessions.forEach(session -> branches.add(Member.sessionBranch(session.name, session.resource)));
    return branches;
  }

  /** For a block that has ended, and was not opened. */
  boolean isDecidedByDatabase() {
    return !sessions.isEmpty() && templateOf(0).mayDecide(sessions.size());
  }

  /** Whether its only session commits without a prepare, and so leaves nothing to the node. */
  boolean isLocal() {
    return sessions.size() == 1 && isDecidedByDatabase();
  }

  /**
   * Commits by the commit of the first session, when the second has prepared.
   *
   * @throws SQLException only if the database has certainly refused
   */
  Result decide(Handfast client, Duration nodeTime) throws SQLException {
    Session first = sessions.get(0);
    Session second = sessions.size() == 2 ? sessions.get(1) : null;
    SessionTemplate template = templateOf(0);
    String with = second == null ? "" : templateOf(1).letter;
    var values = new SessionTemplate.Values(number, deadline, template.letter, 0, with);
    SQLException failure = first.decide(template.decide(values, first.isUnguarded()));
    if (failure != null && first.hasRefused(failure)) {
      throw failure;
    } else if (failure == null && (second == null || second.commit())) {
      lease.reports.add(first.resource, number);
      return new Result(
          gid,
          false,
          new JsonObject(Map.of(Wire.Transaction.BRANCHES, branches())),
          client.codec());
    }
    if (failure != null) {
      lease.drop();
    }
    sessions.forEach(Session::giveUp);
    Outcome seen = askForDecision(client.calls, nodeTime);
    if (seen.isAborted()) {
      throw seen.abort(SqlErrors.isConflict(failure), failure);
    }
    return seen.isCommitting()
        ? new Result(gid, false, seen.view(), client.codec())
        : seen.result(false, client.codec());
  }

  /** Later blocks must not begin without a node that is away, or has refused their lease. */
  void dropLeaseAfter(Outcome seen) {
    if (seen.view() == null && !Interrupts.isSet()) {
      lease.drop();
    }
  }

  /** A refusal of this request says nothing about the transaction. */
  private Outcome askForDecision(NodeCalls calls, Duration nodeTime) {
    Map<String, Object> work = new HashMap<>(work());
    work.put(Wire.LeasedWork.IS_DECIDE_SENT, true);
    Object body =
        Map.of(Wire.CommitTransaction.ACK, "applied", Wire.CommitTransaction.LEASED, work);
    String path = NodeCalls.pathOf(gid) + ":commit";
    Backoff backoff = new Backoff(Duration.ofMillis(50), calls.transport.timeout());
    while (true) {
      Response response =
          Interrupts.isSet()
              ? calls.postToTidyUp(path, body, Map.of())
              : calls.post(path, body, nodeTime);
      Outcome seen = Outcome.of(gid, response.afterLostAttempt());
      dropLeaseAfter(seen);
      // Each request makes the node ask the database again.
      if (!seen.isRunning() || seen.isCommitting() || !backoff.pause()) {
        return seen;
      }
    }
  }
}
