package dev.handfast.spring;

import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Shows a transaction to the users of one DataSource. JdbcTemplate takes its connection and its
 * query timeout from the holder, and a library's private transaction manager joins or suspends it.
 *
 * <p>It leaves the thread at the commit, so that a callback after it gets a plain connection.
 */
final class BoundConnection implements ThreadResource {
  private final DataSource source;
  private final ManagedTransaction transaction;

  /** The plain connection of a callback after the last commit, or null. */
  private final Object earlier;

  /** What to put back on the thread, which may be a private manager's holder; or null. */
  private Object unbound;

  BoundConnection(DataSource source, ManagedTransaction transaction) {
    earlier = TransactionSynchronizationManager.getResource(source);
    if (earlier != null && isInTransaction(earlier)) {
      throw new IllegalTransactionStateException(
          "Another transaction manager has a transaction on this DataSource, which a "
              + "@Transactional method cannot join: give its code the bean `transactionManager`");
    }
    this.source = source;
    this.transaction = transaction;
    TransactionSynchronizationManager.unbindResourceIfPossible(source);
    var holder = new ActiveHolder(source, transaction);
    transaction.applyTimeout(holder);
    transaction.noteBound(source);
    unbound = holder;
    bind();
    transaction.whenEnded(this::unbind);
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

  private static final class ActiveHolder extends ConnectionHolder {
    ActiveHolder(DataSource source, ManagedTransaction transaction) {
      super(
          () -> {
            transaction.resources().forEach(resource -> resource.beforeJdbc(source));
            try {
              return source.getConnection();
            } catch (SQLException e) {
              throw new CannotGetJdbcConnectionException("Failed to obtain JDBC Connection", e);
            }
          });
      setSynchronizedWithTransaction(true);
    }

    @Override
    protected boolean isTransactionActive() {
      return true;
    }
  }
}
