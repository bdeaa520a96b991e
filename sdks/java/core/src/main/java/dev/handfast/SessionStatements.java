package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * What the node gives a session to send.
 *
 * @param begin lacks {@code BEGIN}: with autocommit off, PostgreSQL's driver sends its own
 * @param commit empty if only the node can commit the branch
 * @param close whether the connection of a branch that is left to the node must not be pooled
 * @param unguarded null unless the session may begin without the server's guard against a commit
 */
record SessionStatements(
    String database,
    List<String> begin,
    List<String> prepare,
    List<String> commit,
    List<String> rollback,
    List<String> reset,
    boolean close,
    Unguarded unguarded) {

  /**
   * The usual statements apply once {@code guard} is sent.
   *
   * @param isGuardNeeded spares the lease's later sessions that round trip
   */
  record Unguarded(
      List<String> begin, List<String> guard, List<String> prepare, AtomicBoolean isGuardNeeded) {}

  static List<String> beginOf(JsonObject session) {
    return session.texts(Wire.Session.BEGIN).stream().filter(sql -> !sql.equals("BEGIN")).toList();
  }

  static SessionStatements of(JsonObject session) {
    return new SessionStatements(
        session.text(Wire.Session.DATABASE),
        beginOf(session),
        session.texts(Wire.Session.PREPARE),
        session.texts(Wire.Session.COMMIT),
        session.texts(Wire.Session.ROLLBACK),
        session.texts(Wire.Session.RESET),
        session.flag(Wire.Session.CLOSE),
        null);
  }
}
