package dev.handfast.internal.guesses;

import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Dialect;
import dev.handfast.internal.jdbc.Guard;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * Watches a transaction that holds several methods, each of which is written as a transaction of
 * its own, and so expects a snapshot of its own. While the transaction has only read, it begins
 * again for each method.
 *
 * <p>After a write, no database can renew the snapshot. A method may lock, and then trust what it
 * reads. So this makes that read a locking one, which InnoDB answers with the latest rows, or else
 * refuses it. Other reads keep the snapshot: their locks would last until the caller decides, and
 * block the request's own REQUIRES_NEW methods.
 */
public final class StaleReads {
  // A query of the SDK before these functions would change their result.
  private static final Pattern ABOUT_LAST_STATEMENT =
      Pattern.compile("(?i)\\b(row_count|found_rows)\\s*\\(");

  private final Guard guard;
  private final BorrowedConnection connection;
  private boolean hasSnapshot;
  // Whether the snapshot is older than the running method.
  private boolean isSnapshotTooOld;
  // Whether that method would have taken a snapshot by now, in a transaction of its own.
  private boolean hasRead;
  private boolean hasLocked;
  // Whether the next statement would begin a transaction.
  private boolean wantsNewSnapshot;
  // The names in the transaction's queries, or null if it cannot begin again.
  private Set<String> namesRead = new HashSet<>();

  public StaleReads(Guard guard, BorrowedConnection connection) {
    this.guard = guard;
    this.connection = connection;
  }

  public void noteMethod(boolean isRunning) {
    isSnapshotTooOld = isRunning && hasSnapshot;
    wantsNewSnapshot = hasSnapshot;
    hasRead = false;
    hasLocked = false;
  }

  /** Returns the text to send in the place of this one. */
  public String withLatestRows(String sql) throws SQLException {
    if (!isSnapshotTooOld || !hasLocked || connection.dialect() != Dialect.MYSQL) {
      return sql;
    }
    List<String> names = Reads.namesOfSimpleQuery(sql);
    if (names == null || isAboutLastStatement(sql)) {
      return sql;
    }
    // The line break ends a comment.
    return keepsSnapshot(false) && !HiddenWork.mayRead(connection, names)
        ? sql + "\nLOCK IN SHARE MODE"
        : sql;
  }

  /** Takes null for a call that writes. */
  public void check(String sql, Statement statement) throws SQLException {
    if (wantsNewSnapshot && namesRead != null) {
      renewSnapshot(statement);
    }
    wantsNewSnapshot = false;
    noteNames(sql);
    if ((hasSnapshot && !isSnapshotTooOld) || (hasLocked && readsNoRows(sql))) {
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

  private void renewSnapshot(Statement next) throws SQLException {
    if (!guard.canBeginAgain(next)) {
      return;
    } else if (!keepsSnapshot(connection.dialect() == Dialect.POSTGRES)
        || HiddenWork.mayWrite(connection, namesRead)) {
      namesRead = null;
      return;
    }
    guard.beginAgain();
    namesRead.clear();
    hasSnapshot = false;
    isSnapshotTooOld = false;
  }

  private void noteNames(String sql) {
    if (namesRead != null) {
      List<String> names = sql == null ? null : Reads.namesOfPlainReads(sql, connection.dialect());
      if (names == null) {
        namesRead = null;
      } else {
        namesRead.addAll(names);
      }
    }
  }

  private static boolean isAboutLastStatement(String sql) {
    return sql != null && ABOUT_LAST_STATEMENT.matcher(sql).find();
  }

  /** A query with both such a function and a table is refused like any that cannot lock. */
  private boolean readsNoRows(String sql) {
    List<String> names =
        isAboutLastStatement(sql) ? Reads.namesOfPlainReads(sql, connection.dialect()) : null;
    return names != null && names.stream().noneMatch("from"::equalsIgnoreCase);
  }

  /** In InnoDB, each read of a serializable transaction locks, and so sees the latest rows. */
  private boolean keepsSnapshot(boolean isPostgres) throws SQLException {
    int level = connection.raw().getTransactionIsolation();
    return level == Connection.TRANSACTION_REPEATABLE_READ
        || (isPostgres && level == Connection.TRANSACTION_SERIALIZABLE);
  }
}
