package dev.handfast.internal.jdbc;

import java.sql.Connection;
import java.sql.SQLException;

/**
 * Watches a transaction that holds several methods, each of which is written as a transaction of
 * its own. Such a method may lock, and then trust what it reads. That is wrong if an earlier method
 * has taken the snapshot, which no database can renew, so this refuses it.
 */
final class StaleReads {
  private final Guard guard;
  private final BorrowedConnection connection;
  private boolean hasSnapshot;
  // Whether the running method would have no snapshot yet in its own transaction, but has one here.
  private boolean isSnapshotTooOld;
  private boolean hasLocked;

  StaleReads(Guard guard, BorrowedConnection connection) {
    this.guard = guard;
    this.connection = connection;
  }

  void noteMethod(boolean isRunning) {
    isSnapshotTooOld = isRunning && hasSnapshot;
    hasLocked = false;
  }

  /** Takes null for a call that writes. */
  void check(String sql) throws SQLException {
    if (hasSnapshot && !isSnapshotTooOld) {
      return;
    }
    boolean isPostgres = connection.dialect() == Dialect.POSTGRES;
    for (Reads.Access access : Reads.accessesOf(sql, connection.dialect())) {
      // PostgreSQL takes its snapshot before it waits for a row, and InnoDB at a plain read.
      boolean takesSnapshot =
          isPostgres ? access != Reads.Access.TABLE_LOCK : access == Reads.Access.PLAIN_READ;
      if (!takesSnapshot) {
        hasLocked = true;
      } else if (isSnapshotTooOld && hasLocked && keepsSnapshot(isPostgres)) {
        throw guard.fail(
            "this method locks or writes and then reads, but it would read the snapshot of an"
                + " earlier query of the same request: make that query in this method, or first"
                + " in a `readOnly` one, or set the pool's isolation level to READ COMMITTED",
            null);
      } else {
        hasSnapshot = true;
        isSnapshotTooOld = false;
      }
    }
  }

  /** In InnoDB, each read of a serializable transaction locks, and so sees the latest rows. */
  private boolean keepsSnapshot(boolean isPostgres) throws SQLException {
    int level = connection.raw().getTransactionIsolation();
    return level == Connection.TRANSACTION_REPEATABLE_READ
        || (isPostgres && level == Connection.TRANSACTION_SERIALIZABLE);
  }
}
