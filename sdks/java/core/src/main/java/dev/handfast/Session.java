package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Dialect;
import dev.handfast.internal.jdbc.Guard;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;

/** A branch that the application works on, and that is prepared in the same connection. */
final class Session {
  final String resource;
  final DataSource pool;
  final Guard guard;
  private final BorrowedConnection connection;
  private final JsonObject statements;
  private volatile boolean isBeginFirst;

  /** Begins the branch in a new transaction. After a failure, it has given the connection up. */
  Session(String resource, BorrowedConnection connection, int isolation, JsonObject statements)
      throws SQLException {
    this(resource, connection, new Guard(connection), statements);
    boolean hasBegun = false;
    try {
      connection.begin(isolation);
      sendBegin();
      guard.addOpening(this::sendBegin);
      guard.beginAgainWith(this::beginAgain);
      hasBegun = true;
    } finally {
      if (!hasBegun) {
        connection.destroy();
      }
    }
  }

  /** For a transaction that is running already, and needs {@link #sendBegin}. */
  Session(String resource, BorrowedConnection connection, Guard guard, JsonObject statements) {
    this.resource = resource;
    this.pool = connection.pool();
    this.statements = statements;
    this.connection = connection;
    this.guard = guard;
  }

  void sendBegin() throws SQLException {
    try {
      String database = statements.text("database");
      if (!connection.dialect().name().equalsIgnoreCase(database)) {
        throw new SQLException(
            "the resource is a " + database + " database, and the DataSource is not");
      }
      // With autocommit off, PostgreSQL's driver sends its own.
      connection.send(
          statements.texts("begin").stream().filter(sql -> !sql.equals("BEGIN")).toList());
    } catch (SQLException e) {
      throw failure("begin", e);
    }
  }

  /** For a transaction that has begun again, and has no savepoint yet. */
  void sendBeginFirst() throws SQLException {
    sendBegin();
    isBeginFirst = true;
  }

  /** Whether {@link #sendBeginFirst} has put the branch's mark before all savepoints. */
  boolean isBeginFirst() {
    return isBeginFirst;
  }

  /** To the node, this is the same as a branch that begins late. */
  private void beginAgain() throws SQLException {
    boolean isPostgres = connection.dialect() == Dialect.POSTGRES;
    connection.send(isPostgres ? List.of("ROLLBACK AND CHAIN") : statements.texts("rollback"));
    sendBegin();
    guard.addOpening(this::sendBegin);
  }

  void prepare() throws SQLException {
    try {
      connection.send(statements.texts("prepare"));
    } catch (SQLException e) {
      if (statements.flag("close")) {
        connection.destroy();
      }
      throw failure("prepare", e);
    }
    if (!statements.flag("close")) {
      connection.release();
    } else if (statements.list("reset").isEmpty()) {
      // MariaDB lets nobody else finish the branch while this connection lives.
      connection.destroy();
    } else {
      connection.releaseAfter(statements.texts("reset"));
    }
  }

  /** Leaves a prepared branch to the node. */
  void rollBack() {
    connection.releaseAfter(statements.texts("rollback"));
  }

  private SQLException failure(String verb, SQLException e) {
    return new SQLException(
        "the session at `" + resource + "` did not " + verb + ": " + e.getMessage(),
        e.getSQLState(),
        e.getErrorCode(),
        e);
  }
}
