package dev.handfast.internal.barrier;

import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Guard;
import dev.handfast.internal.jdbc.PoolScopes;
import dev.handfast.service.LocalScope;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.Callable;
import javax.sql.DataSource;

/**
 * A transaction in one database, in which the node has no part. Unless it has committed, closing it
 * rolls it back.
 */
public final class LocalTransaction implements AutoCloseable {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  // As in a session: a commit must compute the rows of a cursor that outlives it, and these fail.
  private static final String FORBID_COMMIT =
      "DECLARE handfast_no_commit CURSOR WITH HOLD FOR SELECT CAST(concat('Handfast ends this"
          + " transaction: return to commit, or throw to abort') AS int)";

  private final BorrowedConnection borrowed;
  private final LocalScope scope;
  private final SharedSql sql;
  private final Guard guard;
  private boolean isCommitted;

  /** The application's code. */
  public interface Work<T> {
    T run(Connection connection) throws Exception;
  }

  /** The SDK's last changes, after those of the application are flushed. */
  public interface BeforeCommit<T> {
    void run(T result) throws Exception;
  }

  private LocalTransaction(BorrowedConnection borrowed, LocalScope scope) {
    this.borrowed = borrowed;
    this.scope = scope;
    this.sql = new SharedSql(borrowed.forOwnSql(), borrowed.dialect());
    this.guard = new Guard(borrowed);
    if (!sql.isMysql()) {
      guard.beforeUnseenSql(() -> sql.execute(FORBID_COMMIT));
    }
  }

  public static LocalTransaction begin(DataSource source) throws SQLException {
    return begin(source, Connection.TRANSACTION_NONE);
  }

  /** {@link Connection#TRANSACTION_NONE} keeps the pool's level. */
  static LocalTransaction begin(DataSource source, int isolation) throws SQLException {
    LocalScope scope = scopeOf(source);
    BorrowedConnection borrowed = BorrowedConnection.take(scope == null ? source : scope.pool());
    try {
      borrowed.begin(isolation);
      return new LocalTransaction(borrowed, scope);
    } catch (SQLException | RuntimeException e) {
      borrowed.destroy();
      throw e;
    }
  }

  private static LocalScope scopeOf(DataSource source) throws SQLException {
    if (source instanceof LocalScope scope) {
      return scope;
    }
    // Libraries for metrics and tracing wrap data sources.
    return source.isWrapperFor(LocalScope.class)
        ? source.unwrap(LocalScope.class)
        : PoolScopes.find(source);
  }

  /** Runs the SDK's own statements, which the guard does not see. */
  public SharedSql sql() {
    return sql;
  }

  public Guard guard() {
    return guard;
  }

  /** Gives the transaction to the application's work, once, and commits if that returns. */
  public <T> T commitAfter(Work<T> work, BeforeCommit<T> beforeCommit) throws Exception {
    var returned =
        new Object() {
          T value;
        };
    Connection handle = guard.handle();
    Callable<T> run = () -> returned.value = work.run(handle);
    Callable<?> commit =
        () -> {
          beforeCommit.run(returned.value);
          commit();
          return null;
        };
    if (scope == null) {
      run.call();
      commit.call();
      return returned.value;
    }
    try {
      scope.run(handle, run, commit, this::close);
    } catch (Exception e) {
      if (!isCommitted) {
        throw e;
      }
      // The caller would take an exception to mean that the work has not happened.
      LOG.log(System.Logger.Level.ERROR, "a callback after a local commit has failed", e);
    }
    if (!isCommitted) {
      throw new IllegalStateException("the framework has not committed the local transaction");
    }
    return returned.value;
  }

  /** Ends the application's use of the connection, and throws if the transaction is lost. */
  public void seal() throws SQLException {
    SQLException failure = guard.seal();
    if (failure != null) {
      throw failure;
    }
  }

  /**
   * Commits.
   *
   * @throws UnknownOutcomeException if the database has neither confirmed nor refused that
   */
  public void commit() throws SQLException {
    seal();
    if (!sql.isMysql() && guard.hasPrecaution()) {
      // It fails if the work has ended the transaction, and the cursor with it.
      sql.execute("CLOSE handfast_no_commit");
    }
    try {
      borrowed.raw().commit();
      isCommitted = true;
    } catch (SQLException e) {
      if (isRefusedCommit(e)) {
        throw e;
      }
      String why = "the database did not confirm the commit: " + e.getMessage();
      throw new UnknownOutcomeException(null, why);
    }
  }

  /**
   * These are a constraint, a conflict, a trigger's error, and a transaction that was read-only,
   * had failed, or was idle for too long. Other states of class 25 can follow a commit: MariaDB's
   * driver has 25S03 for a lost response, and PostgreSQL's timeout 25P04 comes at any time.
   */
  public static boolean isRefusedCommit(SQLException e) {
    String state = String.valueOf(e.getSQLState());
    // 40003 is "statement completion unknown".
    return state.matches("(23|40|P0)...|25006|25P02|25P03") && !state.equals("40003");
  }

  /**
   * Throws if the work has ignored an error in PostgreSQL, where COMMIT would then roll back and
   * report no error. Any other statement of the SDK after the work does the same.
   */
  public void checkNotFailed() throws SQLException {
    seal();
    if (!sql.isMysql()) {
      sql.execute("SELECT");
    }
  }

  @Override
  public void close() {
    guard.cancel();
    guard.seal();
    if (isCommitted) {
      borrowed.release();
    } else {
      borrowed.releaseAfter(List.of("ROLLBACK"));
    }
  }
}
