package dev.handfast.service;

import dev.handfast.Fence;
import dev.handfast.internal.barrier.FenceGuard;
import dev.handfast.internal.barrier.LocalTransaction;
import dev.handfast.internal.barrier.SharedSql;
import java.lang.reflect.UndeclaredThrowableException;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * Your pool of connections to PostgreSQL, MariaDB or MySQL, as handlers, sagas in code, the outbox
 * and fences use it: for local transactions, which need no prepare.
 */
public final class Database {
  private static final int PRUNE_ROWS_MAX = 1000;

  private final DataSource source;

  /** Work in a local transaction, which it must not end. */
  @FunctionalInterface
  public interface Work<T> {
    T run(Connection connection) throws SQLException;
  }

  private Database(DataSource source) {
    this.source = Objects.requireNonNull(source, "source");
  }

  /** Does not connect yet. */
  public static Database of(DataSource source) {
    return new Database(source);
  }

  public DataSource dataSource() {
    return source;
  }

  /** Creates the tables {@code handfast_barrier} and {@code handfast_fence}, unless they exist. */
  public void install() throws SQLException {
    create("barrier.schema", "fence.schema");
  }

  /**
   * Creates the tables for {@link dev.handfast.WithCommit}, unless they exist. For migrations,
   * {@code handfast outbox schema} prints the same SQL.
   */
  public void installOutbox() throws SQLException {
    create("outbox.schema");
  }

  private void create(String... schemas) throws SQLException {
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      SharedSql sql = local.sql();
      if (!sql.isMysql()) {
        // Otherwise one of two instances that start together would fail.
        sql.execute("SELECT pg_advisory_xact_lock(hashtext('handfast_install'))");
      }
      for (String schema : schemas) {
        for (String statement : sql.texts(schema)) {
          sql.createUnlessExists(statement);
        }
      }
      local.commit();
    }
  }

  /**
   * Deletes the barrier's rows that have had no call for this long, and returns their number. A
   * later call counts as the first, so choose weeks: longer than a transaction may be stuck.
   */
  public long prune(Duration olderThan) throws SQLException {
    if (olderThan.isNegative()) {
      throw new IllegalArgumentException("the age of the rows cannot be negative");
    }
    long before = System.currentTimeMillis() - olderThan.toMillis();
    long total = 0;
    for (int count = PRUNE_ROWS_MAX; count == PRUNE_ROWS_MAX; total += count) {
      try (LocalTransaction local = LocalTransaction.begin(source)) {
        count = local.sql().count("barrier.prune", before, PRUNE_ROWS_MAX);
        local.commit();
      }
    }
    return total;
  }

  /**
   * Runs the work in a local transaction, and commits if it returns.
   *
   * @throws dev.handfast.lock.FencedOffException if the database has seen a newer token of the
   *     lock; the work has not run
   * @throws dev.handfast.UnknownOutcomeException if the database does not confirm the commit
   */
  public <T> T fenced(Fence fence, Work<T> work) throws SQLException {
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      FenceGuard.pass(local.sql(), fence);
      local.guard().addOpening(() -> FenceGuard.pass(local.sql(), fence));
      return local.commitAfter(work::run, result -> local.checkNotFailed());
    } catch (SQLException | RuntimeException e) {
      throw e;
    } catch (Exception e) {
      throw new UndeclaredThrowableException(e);
    }
  }
}
