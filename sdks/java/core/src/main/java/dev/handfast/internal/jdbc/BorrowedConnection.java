package dev.handfast.internal.jdbc;

import dev.handfast.internal.Interrupts;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import javax.sql.DataSource;

/**
 * A connection that is out of its pool. It must end with {@link #release} or {@link #destroy},
 * after which both do nothing.
 */
public final class BorrowedConnection {
  private static final String HIKARI = "com.zaxxer.hikari.HikariDataSource";
  private static final Class<?> DRUID_CONNECTION =
      findClass("com.alibaba.druid.pool.DruidPooledConnection");

  private final DataSource pool;
  private final Connection raw;
  private Connection behindFilters;
  private Dialect dialect;
  private boolean hadAutoCommit;
  private int isolation = Connection.TRANSACTION_NONE;
  private int isolationToRestore = Connection.TRANSACTION_NONE;
  private volatile boolean isExposed;
  private boolean isReadOnly;
  private boolean hasEnded;

  private BorrowedConnection(DataSource pool, Connection raw) {
    this.pool = pool;
    this.raw = raw;
  }

  public static BorrowedConnection take(DataSource pool) throws SQLException {
    BorrowedConnection taken = takeAny(pool, false);
    if (taken.dialect == null) {
      try {
        taken.dialect = Dialect.of(taken.raw);
      } finally {
        taken.release();
      }
    }
    return taken;
  }

  /** Also takes a connection to another kind of database, whose {@link #dialect} is null. */
  public static BorrowedConnection takeAny(DataSource pool, boolean isReadOnly)
      throws SQLException {
    Connection raw = PoolScopes.poolOf(pool).getConnection();
    if (Handle.isHandle(raw)) {
      throw new SQLException(
          "this DataSource gives the connection of a running transaction: use its pool");
    }
    BorrowedConnection taken = new BorrowedConnection(pool, raw);
    try {
      if (isReadOnly) {
        // First, because a lazy connection chooses its replica at the first other call.
        taken.hintReadOnly();
      }
      taken.dialect = Dialect.find(raw);
      taken.hadAutoCommit = raw.getAutoCommit();
      if (DRUID_CONNECTION != null) {
        // Some wrappers cannot unwrap.
        succeeds(taken::unwrapDruid);
      }
      return taken;
    } catch (SQLException | RuntimeException e) {
      taken.destroy();
      throw e;
    }
  }

  private static Class<?> findClass(String name) {
    try {
      return Class.forName(name, false, BorrowedConnection.class.getClassLoader());
    } catch (ClassNotFoundException e) {
      return null;
    }
  }

  private void unwrapDruid() throws SQLException {
    if (raw.isWrapperFor(DRUID_CONNECTION)) {
      behindFilters = ((Connection) raw.unwrap(DRUID_CONNECTION)).unwrap(Connection.class);
    }
  }

  private void hintReadOnly() {
    // Some drivers refuse the hint.
    isReadOnly = succeeds(() -> raw.setReadOnly(true));
  }

  public DataSource pool() {
    return pool;
  }

  public Connection raw() {
    return raw;
  }

  /**
   * The connection for the SDK's own statements. Druid's wall filter cannot parse them, so they go
   * to the driver directly. The application's statements must use {@link #raw}.
   */
  public Connection forOwnSql() {
    return behindFilters == null || hasEnded ? raw : behindFilters;
  }

  /** Lets Druid's filters refuse a text of the application, before the SDK sends a part of it. */
  void checkWithFilters(String sql) throws SQLException {
    if (behindFilters != null) {
      raw.prepareStatement(sql).close();
    }
  }

  public Dialect dialect() {
    return dialect;
  }

  /** The level that {@link #begin} was given. */
  public int isolation() {
    return isolation;
  }

  /**
   * Turns autocommit off, so that nothing commits by itself if the database ends the transaction.
   * Drivers and pools track only what their setters change, so this sends no SQL of its own.
   *
   * @param isolation {@link Connection#TRANSACTION_NONE} keeps the pool's level
   */
  public void begin(int isolation) throws SQLException {
    this.isolation = isolation;
    if (isolation != Connection.TRANSACTION_NONE) {
      isolationToRestore = raw.getTransactionIsolation();
      raw.setTransactionIsolation(isolation);
    }
    if (hadAutoCommit) {
      raw.setAutoCommit(false);
    }
  }

  /** Runs statements without parameters. */
  public void send(List<String> statements) throws SQLException {
    try (Statement statement = forOwnSql().createStatement()) {
      statement.setEscapeProcessing(false);
      if (dialect == Dialect.POSTGRES) {
        // One round trip. The drivers for MySQL refuse several statements in one text by default.
        statement.execute(String.join("; ", statements));
        return;
      }
      for (String sql : statements) {
        statement.execute(sql);
      }
    }
  }

  /** The application has the driver's own object, so nobody else may get this connection. */
  void expose() {
    isExposed = true;
  }

  /** Whether the application has no way to it. Another DataSource might give it out again. */
  boolean isHidden() {
    return !isExposed && pool.getClass().getName().equals(HIKARI);
  }

  /** Returns the connection to its pool. No transaction may be open: autocommit would commit it. */
  public void release() {
    if (isExposed) {
      destroy();
    }
    releaseEvenIfExposed();
  }

  /** For a transaction that is the application's alone, which it would also release so. */
  public void releaseEvenIfExposed() {
    if (hasEnded) {
      return;
    }
    try {
      if (isolationToRestore != Connection.TRANSACTION_NONE) {
        raw.setTransactionIsolation(isolationToRestore);
      }
      if (raw.getAutoCommit() != hadAutoCommit) {
        raw.setAutoCommit(hadAutoCommit);
      }
      if (isReadOnly) {
        raw.setReadOnly(false);
      }
      raw.close();
      hasEnded = true;
    } catch (SQLException | RuntimeException e) {
      destroy();
    }
  }

  /** Returns the connection to its pool if the statements succeed, and else closes it. */
  public void releaseAfter(List<String> statements) {
    if (hasEnded) {
      return;
    }
    Interrupts.deferred(
        () -> {
          try {
            send(statements);
            release();
          } catch (SQLException | RuntimeException e) {
            destroy();
          }
          return null;
        });
  }

  /** Closes the physical connection, which rolls back all that is not prepared. */
  public void destroy() {
    if (hasEnded) {
      return;
    }
    hasEnded = true;
    // Every pool passes `abort` on to the driver, which then sends no rollback of its own.
    if (!succeeds(() -> raw.abort(Runnable::run))) {
      succeeds(() -> raw.unwrap(Connection.class).close());
    }
    // Other pools drop a connection when a call on it fails. HikariCP would log that as a fault.
    if (!raw.getClass().getName().startsWith("com.zaxxer.hikari.") || !succeeds(this::evict)) {
      succeeds(raw::rollback);
    }
    succeeds(raw::close);
  }

  private void evict() throws ReflectiveOperationException, SQLException {
    Class<?> hikari = Class.forName(HIKARI, false, raw.getClass().getClassLoader());
    hikari.getMethod("evictConnection", Connection.class).invoke(pool.unwrap(hikari), raw);
  }

  private interface CleanUp {
    void run() throws ReflectiveOperationException, SQLException;
  }

  private static boolean succeeds(CleanUp cleanUp) {
    try {
      cleanUp.run();
      return true;
    } catch (ReflectiveOperationException | SQLException | RuntimeException e) {
      return false;
    }
  }
}
