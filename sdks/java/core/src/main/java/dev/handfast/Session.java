package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.barrier.LocalTransaction;
import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Dialect;
import dev.handfast.internal.jdbc.Guard;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;

/** A branch that the application works on, and that is prepared in the same connection. */
final class Session {
  private static final String SAVEPOINT = "SAVEPOINT handfast_begin";
  private static final String NO_PRIVILEGE = "42501";
  private static final String LEAVE_ROLE =
      "SELECT set_config('handfast.role', current_setting('role'), true); SET LOCAL ROLE NONE";
  private static final String RESUME_ROLE =
      "SELECT set_config('role', current_setting('handfast.role'), true)";

  final String name;
  final String resource;
  final DataSource pool;
  final Guard guard;
  private final BorrowedConnection connection;
  private final SessionStatements statements;
  private volatile boolean isBeginFirst;
  private volatile boolean isUnguarded;
  private volatile boolean beginsWithoutRole;
  private boolean isPrepared;

  /** Begins the branch in a new transaction. After a failure, it has given the connection up. */
  Session(
      String name,
      String resource,
      BorrowedConnection connection,
      int isolation,
      SessionStatements statements)
      throws SQLException {
    this(name, resource, connection, new Guard(connection), statements);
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
  Session(
      String name,
      String resource,
      BorrowedConnection connection,
      Guard guard,
      SessionStatements statements) {
    this.name = name;
    this.resource = resource;
    this.pool = connection.pool();
    this.statements = statements;
    this.connection = connection;
    this.guard = guard;
    isUnguarded = statements.unguarded() != null && guard.canPrecedeOthers();
  }

  /** Whether the server would not refuse a commit, because no statement so far could be one. */
  boolean isUnguarded() {
    return isUnguarded;
  }

  /** Whether the application's role was not allowed to begin the branch. */
  boolean beginsWithoutRole() {
    return beginsWithoutRole;
  }

  private List<String> begin() {
    List<String> begin = isUnguarded ? statements.unguarded().begin() : statements.begin();
    return beginsWithoutRole ? List.of(LEAVE_ROLE, String.join("; ", begin), RESUME_ROLE) : begin;
  }

  private void sendGuard() throws SQLException {
    statements.unguarded().isGuardNeeded().set(true);
    connection.send(statements.unguarded().guard());
    isUnguarded = false;
  }

  void sendBegin() throws SQLException {
    sendBegin(begin());
  }

  /** The work so far may have taken a role that cannot write marks, as for row-level security. */
  void sendLateBegin() throws SQLException {
    if (connection.dialect() != Dialect.POSTGRES) {
      sendBegin();
      return;
    }
    try {
      sendUndoableBegin();
    } catch (SQLException e) {
      if (!NO_PRIVILEGE.equals(e.getSQLState())) {
        throw e;
      }
      undoBegin(connection, e);
      beginsWithoutRole = true;
      sendBegin();
    }
  }

  /** Sends {@code begin} on PostgreSQL so that {@link #undoBegin} can save the work before it. */
  void sendUndoableBegin() throws SQLException {
    List<String> all = new ArrayList<>(begin());
    all.add(0, SAVEPOINT);
    all.add("RELEASE " + SAVEPOINT);
    sendBegin(all);
  }

  /** Throws the failure unless the savepoint is there, which proves that the work before it is. */
  static void undoBegin(BorrowedConnection connection, SQLException failure) throws SQLException {
    try {
      connection.send(List.of("ROLLBACK TO " + SAVEPOINT, "RELEASE " + SAVEPOINT));
    } catch (SQLException e) {
      throw failure;
    }
  }

  private void sendBegin(List<String> begin) throws SQLException {
    try {
      String database = statements.database();
      if (!connection.dialect().name().equalsIgnoreCase(database)) {
        throw new SQLException(
            "the resource is a " + database + " database, and the DataSource is not");
      }
      connection.send(begin);
      guard.beforeOtherThanQueries(isUnguarded ? this::sendGuard : null);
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
    connection.send(isPostgres ? List.of("ROLLBACK AND CHAIN") : statements.rollback());
    sendBegin();
    guard.addOpening(this::sendBegin);
  }

  /**
   * Prepares the branch.
   *
   * @param mayCommit whether to keep the connection, if there are statements for {@link #commit}
   */
  void prepare(boolean mayCommit) throws SQLException {
    try {
      connection.send(isUnguarded ? statements.unguarded().prepare() : statements.prepare());
    } catch (SQLException e) {
      if (statements.close()) {
        connection.destroy();
      }
      throw failure("prepare", e);
    }
    isPrepared = true;
    if (!mayCommit || !canCommit()) {
      giveUp();
    }
  }

  /**
   * Whether this process commits the branch after the node's decision. On PostgreSQL, a pooler
   * could queue that commit behind the sessions that wait for its rows.
   */
  boolean isOwnCommit() {
    return connection.dialect() != Dialect.POSTGRES && canCommit();
  }

  private boolean canCommit() {
    return !statements.commit().isEmpty();
  }

  /** Commits the prepared branch after the decision. If it returns false, the node must do that. */
  boolean commit() {
    // PostgreSQL takes this statement only outside a transaction, which the driver would begin.
    boolean needsAutoCommit = connection.dialect() == Dialect.POSTGRES;
    if (canCommit() && end(statements.commit(), needsAutoCommit) == null) {
      return true;
    }
    connection.destroy();
    return false;
  }

  /** Commits without a prepare. Returns null, or a failure after which it may have committed. */
  SQLException decide(List<String> decide) {
    return end(decide, false);
  }

  /**
   * Whether a failure of {@link #decide} shows that nothing has committed. MariaDB and MySQL check
   * nothing at a commit, and their drivers can repeat a transaction on another connection.
   */
  boolean hasRefused(SQLException failure) {
    return connection.dialect() == Dialect.POSTGRES && LocalTransaction.isRefusedCommit(failure);
  }

  /** Gives the connection back if the statements succeed, and else returns their failure. */
  private SQLException end(List<String> last, boolean needsAutoCommit) {
    return Interrupts.deferred(
        () -> {
          try {
            if (needsAutoCommit) {
              connection.raw().setAutoCommit(true);
            }
            connection.send(last);
          } catch (SQLException e) {
            return failure("commit", e);
          } catch (RuntimeException e) {
            return failure("commit", new SQLException(e));
          }
          connection.release();
          return null;
        });
  }

  /** Leaves the branch to the node, if this still has its connection. */
  void giveUp() {
    if (isPrepared && !statements.close()) {
      connection.release();
    } else if (isPrepared && !statements.reset().isEmpty()) {
      connection.releaseAfter(statements.reset());
    } else {
      // MariaDB lets nobody else finish the branch while this connection lives.
      connection.destroy();
    }
  }

  /** Leaves a prepared branch to the node. */
  void rollBack() {
    if (isPrepared) {
      giveUp();
    } else {
      connection.releaseAfter(statements.rollback());
    }
  }

  private SQLException failure(String verb, SQLException e) {
    return new SQLException(
        "the session at `" + resource + "` did not " + verb + ": " + e.getMessage(),
        e.getSQLState(),
        e.getErrorCode(),
        e);
  }
}
