package dev.handfast.internal.jdbc;

import java.sql.SQLException;
import java.sql.SQLTimeoutException;
import java.util.function.Predicate;

/** Reads the codes of a database's errors, however a framework has wrapped them. */
public final class SqlErrors {
  private static final int CAUSES_MAX = 64;
  private static final int MARIADB_SERIALIZATION_FAILURE = 1020;
  private static final int MYSQL_LOCK_TIMEOUT = 1205;
  private static final int MYSQL_DEADLOCK = 1213;
  private static final int MYSQL_XA_DEADLOCK = 1614;

  private SqlErrors() {}

  /** Whether the failure has a serialization failure or a deadlock in it. */
  public static boolean isConflict(Throwable failure) {
    return has(
        failure,
        e ->
            e.getErrorCode() == MYSQL_DEADLOCK
                || e.getErrorCode() == MYSQL_XA_DEADLOCK
                || e.getErrorCode() == MARIADB_SERIALIZATION_FAILURE
                || "40P01".equals(e.getSQLState())
                // Connector/J reports a lock timeout with this state, too.
                || ("40001".equals(e.getSQLState()) && e.getErrorCode() != MYSQL_LOCK_TIMEOUT));
  }

  /** Whether the failure says that the server has ended a connection. */
  public static boolean isCutOff(Throwable failure) {
    // These are a lost connection, PostgreSQL's termination, and MySQL's KILL. A statement's own
    // timeout has the last state too.
    return has(
        failure,
        e ->
            !(e instanceof SQLTimeoutException)
                && String.valueOf(e.getSQLState()).matches("08...|57P..|70100"));
  }

  /** Whether the failure, one of its causes, or an error of its batch matches. */
  public static boolean has(Throwable failure, Predicate<SQLException> matches) {
    Throwable cause = failure;
    for (int depth = 0; cause != null && depth < CAUSES_MAX; depth++) {
      SQLException error = cause instanceof SQLException first ? first : null;
      for (int count = 0; error != null && count < CAUSES_MAX; count++) {
        if (matches.test(error)) {
          return true;
        }
        error = error.getNextException();
      }
      cause = cause.getCause();
    }
    return false;
  }
}
