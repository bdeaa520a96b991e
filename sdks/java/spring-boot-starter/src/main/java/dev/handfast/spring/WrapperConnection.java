package dev.handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.datasource.ConnectionHandle;
import org.springframework.jdbc.support.JdbcUtils;
import org.springframework.transaction.IllegalTransactionStateException;

/** One transaction's connection through a {@link CustomWrapper}, whose settings must not change. */
final class WrapperConnection implements ThreadResource, ConnectionHandle {
  private final CustomWrapper custom;
  private final WrapperKey key;
  private final ManagedTransaction transaction;
  private ConnectionSettings first;

  /** The connection for JdbcTemplate and the like, or null. */
  private Connection held;

  /**
   * Whether a method has begun or ended since, or Hibernate's `close` may have reset the schema.
   */
  private boolean isStale;

  /** Whether a library such as MyBatis has the connection, and will not ask for it again. */
  private boolean isLent;

  /** Has checked a method's key meanwhile, and stays open to keep the schema; or null. */
  private Connection probe;

  WrapperConnection(CustomWrapper custom, WrapperKey key, ManagedTransaction transaction) {
    this.custom = custom;
    this.key = key;
    this.transaction = transaction;
  }

  boolean isOf(CustomWrapper other) {
    return custom.equals(other);
  }

  Connection connect() throws SQLException {
    if (!custom.managed().isIn(transaction)) {
      return custom.wrapper().getConnection();
    }
    key.check();
    // The settings of Hibernate's provider of tenants are not the wrapper's.
    transaction.resources().forEach(resource -> resource.beforeJdbc(custom.managed()));
    isStale = true;
    var settings = new ConnectionSettings(custom.managed().tenantVariables());
    Connection connection = settings.record(custom.wrapper());
    if (first == null) {
      first = settings;
    } else if (!settings.keeps(first)) {
      JdbcUtils.closeConnection(connection);
      throw transaction.fail(
          new IllegalTransactionStateException(
              "`"
                  + custom.wrapper().getClass().getName()
                  + "` has changed the schema or a variable of the transaction's connection: "
                  + "keep one key until the commit, or use REQUIRES_NEW to commit alone"));
    }
    return connection;
  }

  @Override
  public Connection getConnection() {
    try {
      if (!custom.managed().isIn(transaction)) {
        return connect();
      } else if (held == null || isStale) {
        releaseConnection();
        held = connect();
        isStale = false;
      }
      isLent = true;
      return held;
    } catch (SQLException e) {
      throw new CannotGetJdbcConnectionException("Failed to obtain JDBC Connection", e);
    }
  }

  @Override
  public void releaseConnection(Connection connection) {
    if (connection == held) {
      isLent = false;
    } else if (transaction.outcome() == null) {
      JdbcUtils.closeConnection(connection);
    }
  }

  @Override
  public void noteMethod(boolean isRunning) {
    isStale = true;
  }

  @Override
  public void checkLentConnection() {
    if (isLent) {
      try {
        JdbcUtils.closeConnection(probe);
        probe = null;
        probe = connect();
      } catch (SQLException e) {
        throw new CannotGetJdbcConnectionException("Failed to obtain JDBC Connection", e);
      }
    }
  }

  @Override
  public void releaseConnection() {
    JdbcUtils.closeConnection(probe);
    probe = null;
    JdbcUtils.closeConnection(held);
    held = null;
  }

  @Override
  public void release() {}
}
