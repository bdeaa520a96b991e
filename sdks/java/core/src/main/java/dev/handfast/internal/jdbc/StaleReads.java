package dev.handfast.internal.jdbc;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.List;

/**
 * Watches a transaction that holds several methods, each of which is written as a transaction of
 * its own. Such a method may lock, and then trust what it reads. That is wrong if an earlier method
 * has taken the snapshot, which no database can renew. So this makes the read a locking one, which
 * InnoDB answers with the latest rows, or else refuses it.
 */
final class StaleReads {
  // A view or a stored function may read the snapshot even in a locking read.
  private static final String HIDDEN_READS =
      """
      SELECT 1 FROM information_schema.tables WHERE FIND_IN_SET(table_name, ?)
      AND FIND_IN_SET(table_schema, CONCAT_WS(',', DATABASE(), ?)) AND table_type = 'VIEW'
      UNION ALL SELECT 1 FROM information_schema.routines WHERE FIND_IN_SET(routine_name, ?)
      AND FIND_IN_SET(routine_schema, CONCAT_WS(',', DATABASE(), ?))
      """;

  private final Guard guard;
  private final BorrowedConnection connection;
  private boolean hasSnapshot;
  // Whether the snapshot is older than the running method.
  private boolean isSnapshotTooOld;
  // Whether that method would have taken a snapshot by now, in a transaction of its own.
  private boolean hasRead;
  private boolean hasLocked;

  StaleReads(Guard guard, BorrowedConnection connection) {
    this.guard = guard;
    this.connection = connection;
  }

  void noteMethod(boolean isRunning) {
    isSnapshotTooOld = isRunning && hasSnapshot;
    hasRead = false;
    hasLocked = false;
  }

  /** Returns the text to send in the place of this one. */
  String withLatestRows(String sql) throws SQLException {
    if (!isSnapshotTooOld || !hasLocked || connection.dialect() != Dialect.MYSQL) {
      return sql;
    }
    List<String> names = Reads.namesOfSimpleQuery(sql);
    // The line break ends a comment.
    return names != null && keepsSnapshot(false) && !hasHiddenReads(names)
        ? sql + "\nLOCK IN SHARE MODE"
        : sql;
  }

  private boolean hasHiddenReads(List<String> names) throws SQLException {
    try (PreparedStatement query = connection.raw().prepareStatement(HIDDEN_READS)) {
      for (int parameter = 1; parameter <= 4; parameter++) {
        query.setString(parameter, String.join(",", names));
      }
      try (ResultSet rows = query.executeQuery()) {
        return rows.next();
      }
    }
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
        // A write after a read is so common that locking all later reads would cause deadlocks.
        hasLocked |= !hasRead || access == Reads.Access.ROW_LOCK;
      } else if (isSnapshotTooOld && hasLocked && !hasRead && keepsSnapshot(isPostgres)) {
        throw guard.fail(
            "this method locks or writes and then reads, but it would read the snapshot of an"
                + " earlier query of the same request: make that query in this method, or first"
                + " in a `readOnly` one, or set the pool's isolation level to READ COMMITTED",
            null);
      } else {
        hasSnapshot = true;
        hasRead = true;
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
