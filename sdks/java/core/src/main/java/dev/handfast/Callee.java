package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
import dev.handfast.internal.Wire;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Makes the requests of one run of a handler that has been called with a ticket. It never reads the
 * transaction, which its token may not see.
 */
final class Callee implements Member {
  private static final Pattern TICKET =
      Pattern.compile("(?!\\.\\.?/)([\\w.:-]{1,64})/[\\w.:-]{1,64}/([\\w.:-]{1,32})");
  private static final String REPEATED = "repeated_call";

  private final Handfast client;
  private final String ticket;
  private final String gid;
  private final String call;
  private final String owner = Names.random();
  private final Map<String, String> callerTrace;
  // The branches that it may have added.
  private final CopyOnWriteArrayList<String> added = new CopyOnWriteArrayList<>();
  private final AtomicReference<CallRefusedException> refusal = new AtomicReference<>();

  Callee(Handfast client, String ticket, Map<String, String> callerTrace) {
    Matcher parts = TICKET.matcher(ticket == null ? "" : ticket);
    if (!parts.matches()) {
      throw new CallRefusedException(
          400,
          "bad_call",
          "The request is no valid call",
          "`Handfast-Join` is missing, or is not GID/SECRET/CALL");
    }
    this.client = client;
    this.ticket = ticket;
    this.gid = parts.group(1);
    this.call = parts.group(2);
    this.callerTrace = callerTrace;
  }

  @Override
  public Handfast client() {
    return client;
  }

  @Override
  public String gid() {
    return gid;
  }

  String call() {
    return call;
  }

  List<String> added() {
    return added;
  }

  /** The node's refusal of the call, or null. */
  CallRefusedException refusal() {
    return refusal.get();
  }

  @Override
  public String ticket(int number) {
    return ticket + "." + number;
  }

  @Override
  public Map<String, String> trace() {
    Map<String, String> current = Member.super.trace();
    return current.isEmpty() ? callerTrace : current;
  }

  @Override
  public String add(Branch branch, Map<String, Object> body) {
    String name = call + ":" + branch.name();
    body.put(Wire.Branch.NAME, name);
    if (body.get(Wire.Branch.AFTER) instanceof List<?> after) {
      body.put(Wire.Branch.AFTER, after.stream().map(earlier -> call + ":" + earlier).toList());
    }
    post(name, body);
    return "null";
  }

  @Override
  public SessionStatements addSession(String name, String resource) {
    String branch = call + ":" + name;
    SessionStatements session =
        Member.sessionIn(post(branch, Member.sessionBranch(branch, resource)));
    if (session == null) {
      throw new UnknownOutcomeException(gid, "the response has no statements for the session");
    }
    return session;
  }

  /** Aborts the transaction, if this run may have any part in it. */
  void abort(boolean hasOtherWork, boolean hasConflict) {
    // Otherwise a duplicate of a call would abort the work of its first run.
    if ((hasOtherWork || !added.isEmpty()) && !isRepeated(refusal())) {
      Outcome seen = client.calls.askForAbort(gid, headers(), hasConflict);
      if (seen.isAborted()) {
        noteOwnDeadlock(seen.abort(false, null));
      }
    }
  }

  /** The handler has only seen its connection end, which looks like an outage of the database. */
  private void noteOwnDeadlock(AbortedException abort) {
    if (abort.code().equals("own_deadlock")) {
      String title = "Two branches of the transaction need the same lock";
      refusal.compareAndSet(
          null, new CallRefusedException(500, abort.code(), title, abort.getMessage()));
    }
  }

  private static boolean isRepeated(CallRefusedException refusal) {
    return refusal != null && refusal.code().equals(REPEATED);
  }

  private Map<String, String> headers() {
    Map<String, String> headers = new HashMap<>(trace());
    headers.put(JoinCall.JOIN_HEADER, ticket);
    headers.put("Handfast-Owner", owner);
    return headers;
  }

  private Response post(String name, Object body) {
    Response response = client.calls.postBranch(gid, body, headers(), Request.DEFAULT_VOTES);
    if (response.isSuccess() || response.mayHaveArrived()) {
      added.addIfAbsent(name);
    }
    if (response.status() == 200) {
      return response;
    }
    CallRefusedException refused = refusalOf(response);
    if (refused != null) {
      refusal.updateAndGet(earlier -> isRepeated(earlier) ? earlier : refused);
      throw refused;
    }
    Outcome.of(gid, response).unlessRefused();
    throw new UnknownOutcomeException(gid, "the branch was not confirmed: " + response.why());
  }

  private static CallRefusedException refusalOf(Response response) {
    JsonObject problem = response.problem();
    String code = response.code();
    if (code.equals("bad_ticket") || code.equals(REPEATED)) {
      return new CallRefusedException(
          response.status(),
          code,
          problem.text(Wire.Problem.TITLE),
          problem.text(Wire.Problem.DETAIL));
    } else if (code.equals("wrong_state")
        || (problem != null && problem.object(Wire.Problem.TRANSACTION) != null)) {
      return new CallRefusedException(
          409,
          "late_call",
          "The transaction is no longer open",
          "it has aborted, or its owner has asked for the commit");
    }
    return null;
  }
}
