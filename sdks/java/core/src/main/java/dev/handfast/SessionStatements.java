package dev.handfast;

import dev.handfast.internal.JsonObject;
import java.util.List;

/**
 * What the node gives a session to send.
 *
 * @param begin lacks {@code BEGIN}: with autocommit off, PostgreSQL's driver sends its own
 * @param commit empty if only the node can commit the branch
 * @param close whether the connection of a branch that is left to the node must not be pooled
 */
record SessionStatements(
    String database,
    List<String> begin,
    List<String> prepare,
    List<String> commit,
    List<String> rollback,
    List<String> reset,
    boolean close) {

  static SessionStatements of(JsonObject session) {
    return new SessionStatements(
        session.text("database"),
        session.texts("begin").stream().filter(sql -> !sql.equals("BEGIN")).toList(),
        session.texts("prepare"),
        session.texts("commit"),
        session.texts("rollback"),
        session.texts("reset"),
        session.flag("close"));
  }
}
