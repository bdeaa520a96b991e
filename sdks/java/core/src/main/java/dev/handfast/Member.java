package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
import dev.handfast.internal.Wire;
import java.sql.SQLException;
import java.util.Map;

/** Makes the requests of a block: as the opener of the transaction, or as a called service. */
interface Member {
  /** Begins a session with these statements. */
  interface Begin {
    Session with(SessionStatements statements) throws SQLException;
  }

  Handfast client();

  String gid();

  /** Waits until a step or wait is done, and returns its output as JSON. */
  String add(Branch branch, Map<String, Object> body);

  /** Returns the statements of the session. */
  SessionStatements addSession(String name, String resource);

  /** Whether {@link #beginLeased} is worth a try. */
  default boolean hasLeaseFor(String name, String resource) {
    return false;
  }

  /**
   * Begins a session without a request. After null or a failure, {@link #addSession} still works.
   *
   * @return null if nothing was sent, because the block has no lease for it
   */
  default Session beginLeased(String name, String resource, Begin begin) throws SQLException {
    return null;
  }

  /** Is called when the statements of {@link #addSession} have begun a session. */
  default void noteUnleasedBegin(String resource) {}

  /** The value of {@code Handfast-Join} for the block's call with this number, counted from 1. */
  String ticket(int call);

  /** The headers with which a call continues the trace. */
  default Map<String, String> trace() {
    return client().calls.transport.trace();
  }

  static Map<String, Object> sessionBranch(String name, String resource) {
    return Map.of(
        Wire.SessionBranch.NAME,
        name,
        Wire.SessionBranch.RESOURCE,
        resource,
        Wire.SessionBranch.KIND,
        "session");
  }

  /** The statements in the response to a session's branch, or null. */
  static SessionStatements sessionIn(Response response) {
    JsonObject session = response.status() == 200 ? JsonObject.parse(response.body()) : null;
    return session == null || session.list(Wire.Session.BEGIN).isEmpty()
        ? null
        : SessionStatements.of(session);
  }
}
