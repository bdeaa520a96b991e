package dev.handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.datasource.ConnectionHandle;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.support.JdbcUtils;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Shows a transaction to the users of one DataSource. JdbcTemplate takes its connection and its
 * query timeout from the holder, and a library's private transaction manager joins or suspends it.
 *
 * <p>It leaves the thread at the commit, so that a callback after it gets a plain connection.
 */
final class BoundConnection implements ThreadResource {
  /** The managed DataSource, or a lazy proxy or custom wrapper in front of it. */
  private final DataSource source;

  private final ManagedDataSource managed;
  private final ManagedTransaction transaction;

  /** The plain connection of a callback after the last commit, or null. */
  private final Object earlier;

  /** What to put back on the thread, which may be a private manager's holder; or null. */
  private Object unbound;

  /** Has checked a method's key, and stays open to keep the schema; or null. */
  private Connection probe;

  BoundConnection(DataSource source, ManagedDataSource managed, ManagedTransaction transaction) {
    this(source, managed, transaction, null);
  }

  /** Without a handle, the source is asked for each statement. */
  BoundConnection(
      DataSource source,
      ManagedDataSource managed,
      ManagedTransaction transaction,
      ConnectionHandle handle) {
    earlier = TransactionSynchronizationManager.getResource(source);
    if (earlier != null && isInTransaction(earlier)) {
      throw new IllegalTransactionStateException(
          "Another transaction manager has a transaction on this DataSource, which a "
              + "@Transactional method cannot join: give its code the bean `transactionManager`");
    }
    this.source = source;
    this.managed = managed;
    this.transaction = transaction;
    TransactionSynchronizationManager.unbindResourceIfPossible(source);
    var holder = new ActiveHolder(handle == null ? new Handle() : handle);
    transaction.applyTimeout(holder);
    unbound = holder;
    bind();
    transaction.whenEnded(this::unbind);
  }

  /** Such a holder is on the thread only while its transaction is open. */
  static boolean isOwnHolder(Object holder) {
    return holder instanceof ActiveHolder;
  }

  private static boolean isInTransaction(Object holder) {
    return holder instanceof ActiveHolder
        || Boolean.TRUE.equals(
            new DirectFieldAccessor(holder).getPropertyValue("transactionActive"));
  }

  @Override
  public void bind() {
    if (unbound != null && transaction.outcome() == null) {
      TransactionSynchronizationManager.bindResource(source, unbound);
      unbound = null;
    }
  }

  @Override
  public void unbind() {
    if (unbound == null) {
      unbound = TransactionSynchronizationManager.unbindResourceIfPossible(source);
    }
  }

  @Override
  public void release() {
    unbind();
    if (earlier != null && !TransactionSynchronizationManager.hasResource(source)) {
      TransactionSynchronizationManager.bindResource(source, earlier);
    }
  }

  @Override
  public boolean isSuspendedFor(DataSource used) {
    if (used != managed) {
      return false;
    }
    Object holder = TransactionSynchronizationManager.getResource(source);
    // A lazy proxy connects after the private manager has bound its own holder.
    return source == managed ? holder == null : !(holder instanceof ActiveHolder);
  }

  @Override
  public void checkLentConnection() {
    if (TransactionSynchronizationManager.getResource(source) instanceof ActiveHolder holder
        && holder.isOpen()
        && holder.getConnectionHandle() instanceof Handle handle) {
      releaseConnection();
      probe = handle.getConnection();
    }
  }

  @Override
  public void releaseConnection() {
    JdbcUtils.closeConnection(probe);
    probe = null;
  }

  private final class Handle implements ConnectionHandle {
    @Override
    public Connection getConnection() {
      try {
        Connection connection = source.getConnection();
        if (source != managed && managed.isIn(transaction)) {
          transaction.resources().forEach(resource -> resource.beforeJdbc(managed));
          // Until it has connected, it reports autocommit, and keeps settings to itself.
          connection.createStatement().close();
        }
        return connection;
      } catch (SQLException e) {
        throw new CannotGetJdbcConnectionException("Failed to obtain JDBC Connection", e);
      }
    }

    /** The transaction's connection ignores this, but a router's own query gets a plain one. */
    @Override
    public void releaseConnection(Connection connection) {
      JdbcUtils.closeConnection(connection);
    }
  }

  private final class ActiveHolder extends ConnectionHolder {
    ActiveHolder(ConnectionHandle handle) {
      super(handle);
      setSynchronizedWithTransaction(true);
    }

    /** A wrapper around a TransactionAwareDataSourceProxy gets the connection that is kept here. */
    @Override
    public Connection getConnection() {
      if (source != managed) {
        return super.getConnection();
      }
      return managed.isInDryRun()
          ? DryRun.current().connection(managed.pool())
          : ConnectionSettings.watch(super.getConnection());
    }

    @Override
    protected boolean isTransactionActive() {
      return true;
    }
  }
}
