package dev.handfast.spring;

import dev.handfast.Transaction;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Interrupts;
import dev.handfast.internal.barrier.LocalTransaction;
import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Dialect;
import dev.handfast.internal.jdbc.Guard;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;

/**
 * A transaction on a pooled connection, as Spring's own managers run it. It commits locally, unless
 * it is handed over to a transaction of the node.
 */
final class PooledTransaction {
  private final BorrowedConnection borrowed;
  private final boolean isReadOnly;
  private final Guard guard;
  private final UnguardedConnection unguarded;
  private boolean hasStartedInMysql;

  private PooledTransaction(BorrowedConnection borrowed, boolean isReadOnly) {
    this.borrowed = borrowed;
    this.isReadOnly = isReadOnly;
    boolean isGuarded = !isReadOnly && borrowed.dialect() != null;
    guard = isGuarded ? new Guard(borrowed) : null;
    unguarded = isGuarded ? null : new UnguardedConnection(borrowed.raw());
  }

  /** Takes a connection and turns autocommit off, but does not begin yet. */
  static PooledTransaction take(DataSource pool, boolean isReadOnly, int isolation)
      throws SQLException {
    BorrowedConnection borrowed = BorrowedConnection.takeAny(pool, isReadOnly);
    try {
      borrowed.begin(isolation);
      return new PooledTransaction(borrowed, isReadOnly);
    } catch (SQLException | RuntimeException e) {
      borrowed.destroy();
      throw e;
    }
  }

  /** MySQL can prepare only a transaction that has begun as the node's branch. */
  boolean mustJoinAtStart() {
    return borrowed.dialect() == Dialect.MYSQL;
  }

  /** Returns why it cannot become a branch now, or null. */
  String handOverRefusal() {
    if (borrowed.dialect() == null) {
      return "only PostgreSQL, MariaDB and MySQL can be branches, so run this code on one of them";
    }
    return hasStartedInMysql
        ? "it has begun as a local transaction, which MariaDB and MySQL cannot prepare. Unless the "
            + "node was away, call `current()` first, or take it out of `handfast.local-first`"
        : null;
  }

  LocalConnection beginLocally() throws SQLException {
    try {
      if (mustJoinAtStart()) {
        hasStartedInMysql = true;
        // MariaDB's driver takes `setReadOnly` as a hint, and a write would commit in one database.
        borrowed.send(List.of(isReadOnly ? "START TRANSACTION READ ONLY" : "START TRANSACTION"));
      } else if (guard != null) {
        // It may be prepared later, so its leading locks need the same care as a session's.
        guard.addOpening(() -> {});
      }
    } catch (SQLException | RuntimeException e) {
      borrowed.destroy();
      throw e;
    }
    Connection handle = guard == null ? unguarded.handle() : guard.handle();
    return new LocalConnection(handle, guard, this::commit, this::rollBack);
  }

  /** Makes it a session, which the node's transaction then ends. */
  Connection handOver(Transaction global, String resource) throws SQLException {
    try {
      return Internals.get().adopt(global, resource, borrowed, guard);
    } catch (SQLException | RuntimeException e) {
      guard.seal();
      borrowed.destroy();
      throw e;
    }
  }

  private SQLException seal() {
    return guard == null ? unguarded.seal() : guard.seal();
  }

  private Void commit() throws SQLException {
    SQLException failure = seal();
    if (failure != null) {
      throw failure;
    } else if (guard != null && guard.mayHaveFailed() && !mustJoinAtStart()) {
      // After an ignored error, PostgreSQL's COMMIT would roll back and report no error.
      borrowed.send(List.of("SELECT"));
    }
    try {
      borrowed.raw().commit();
    } catch (SQLException e) {
      if (isReadOnly || LocalTransaction.isRefusedCommit(e)) {
        throw e;
      }
      throw new UnknownOutcomeException(
          null, "the database did not confirm the commit: " + e.getMessage());
    }
    borrowed.releaseEvenIfExposed();
    return null;
  }

  void rollBack() {
    if (guard != null) {
      guard.cancel();
    }
    seal();
    Interrupts.deferred(
        () -> {
          try {
            borrowed.raw().rollback();
            borrowed.releaseEvenIfExposed();
          } catch (SQLException | RuntimeException e) {
            borrowed.destroy();
          }
          return null;
        });
  }
}
