package dev.handfast.spring;

import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;

/**
 * Times a transaction's waits for connections. The node cannot see pools that starve each other, so
 * without this no error would name them.
 */
final class PoolWaits {
  // HikariCP waits for 250 ms at least, so an earlier failure is no timeout of a pool.
  private static final long NOTABLE_MILLIS = 200;

  private final long beganNanos = System.nanoTime();
  private String slowest;
  private long longestMillis;

  interface Borrowing<T> {
    T run() throws SQLException;
  }

  <T> T time(ManagedDataSource source, Borrowing<T> borrowing) throws SQLException {
    long startNanos = System.nanoTime();
    try {
      return source.borrow(borrowing);
    } catch (SQLException e) {
      long millis = millisSince(startNanos);
      if (millis < NOTABLE_MILLIS) {
        throw e;
      }
      String message = e.getMessage() + ". " + describe(source.beanName(), millis);
      throw new SQLTransientConnectionException(message, e.getSQLState(), e.getErrorCode(), e);
    } finally {
      if (millisSince(startNanos) > longestMillis) {
        longestMillis = millisSince(startNanos);
        slowest = source.beanName();
      }
    }
  }

  /** Adds the longest wait to the message of a timeout, if it took a good part of the time. */
  String explain(String timeout) {
    return isNotable() ? timeout + ". " + describe(slowest, longestMillis) : timeout;
  }

  boolean isNotable() {
    return longestMillis >= Math.max(NOTABLE_MILLIS, millisSince(beganNanos) / 4);
  }

  private static String describe(String pool, long millis) {
    return "The transaction has waited "
        + millis
        + " ms for a connection of `"
        + pool
        + "`. Pools starve each other if transactions take them in opposite orders: use the "
        + "databases in the same order everywhere, or give each pool a connection for each thread";
  }

  private static long millisSince(long nanos) {
    return (System.nanoTime() - nanos) / 1_000_000;
  }
}
