package dev.handfast.spring;

import dev.handfast.spring.HandfastTransactionManager.Origin;
import dev.handfast.spring.HandfastTransactionManager.Scope;
import jakarta.transaction.NotSupportedException;
import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import jakarta.transaction.SystemException;
import jakarta.transaction.Transaction;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.UserTransaction;
import javax.sql.DataSource;
import javax.transaction.xa.XAResource;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.engine.transaction.jta.platform.spi.JtaPlatform;
import org.hibernate.event.spi.EventType;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.TransactionDefinition;

/**
 * As much of JTA as Hibernate uses. In its JTA mode, Hibernate leaves the commit to others, and
 * asks the DataSource for a connection for each statement.
 */
@SuppressWarnings("serial") // Hibernate's services are Serializable, but are never serialized.
final class HibernatePlatform implements JtaPlatform, TransactionManager {
  static final String SETTING = "hibernate.transaction.jta.platform";

  private final HandfastTransactionManager manager;
  private final ManagedDataSource source;
  private final boolean isTransactionAware;
  private boolean isWatchingEvents;

  HibernatePlatform(HandfastTransactionManager manager, DataSource ofUnit) {
    this.manager = manager;
    this.source = ManagedDataSource.wrappedBy(ofUnit);
    this.isTransactionAware =
        ManagedDataSource.wrapperIn(ofUnit, TransactionAwareDataSourceProxy.class) != null;
  }

  /** Whether each session gets the running method's connection, also without the starter. */
  boolean isTransactionAware() {
    return isTransactionAware;
  }

  synchronized void watchEvents(SessionFactoryImplementor factory) {
    if (!isWatchingEvents) {
      isWatchingEvents = true;
      var listeners = factory.getEventEngine().getListenerRegistry();
      var clears = new UnjoinedSession.ClearListener();
      listeners.getEventListenerGroup(EventType.CLEAR).appendListener(clears);
      listeners.getEventListenerGroup(EventType.PERSIST).appendListener(clears);
      listeners
          .getEventListenerGroup(EventType.MERGE)
          .appendListener(new UnjoinedSession.MergeListener());
    }
  }

  HandfastTransactionManager manager() {
    return manager;
  }

  ManagedDataSource source() {
    return source;
  }

  @Override
  public TransactionManager retrieveTransactionManager() {
    return this;
  }

  @Override
  public UserTransaction retrieveUserTransaction() {
    return null;
  }

  @Override
  public Object getTransactionIdentifier(Transaction transaction) {
    return transaction;
  }

  @Override
  public boolean canRegisterSynchronization() {
    return getStatus() == Status.STATUS_ACTIVE;
  }

  @Override
  public void registerSynchronization(Synchronization synchronization) {
    getTransaction().registerSynchronization(synchronization);
  }

  @Override
  public int getCurrentStatus() {
    return getStatus();
  }

  /** Between the methods of a called service, Hibernate has no transaction. */
  private boolean isOutside() {
    return manager.active() == null || manager.scope().origin() == Origin.CALLER;
  }

  @Override
  public int getStatus() {
    return isOutside() ? Status.STATUS_NO_TRANSACTION : getTransaction().getStatus();
  }

  @Override
  public JtaTransaction getTransaction() {
    return isOutside() ? null : new JtaTransaction(manager.scope());
  }

  @Override
  public void setRollbackOnly() {
    if (!isOutside()) {
      manager.active().setRollbackOnly();
    }
  }

  /** Hibernate's own transactions, as for its table of ids, stay in one database. */
  @Override
  public void begin() throws NotSupportedException {
    if (!isOutside()) {
      throw new NotSupportedException("This thread has a transaction already");
    }
    var local = new ManagedTransaction(Branches.local(), TransactionDefinition.TIMEOUT_DEFAULT);
    manager.swap(new Scope(local, Origin.HIBERNATE, manager.scope(), null));
  }

  @Override
  public void commit() {
    Scope own = ownScope();
    try {
      own.transaction().commit();
    } finally {
      manager.swap(own.outer());
    }
  }

  @Override
  public void rollback() {
    Scope own = ownScope();
    try {
      own.transaction().rollBack();
    } finally {
      manager.swap(own.outer());
    }
  }

  private Scope ownScope() {
    Scope scope = manager.scope();
    if (scope == null || scope.origin() != Origin.HIBERNATE) {
      throw endedElsewhere();
    }
    return scope;
  }

  private static IllegalStateException endedElsewhere() {
    return new IllegalStateException("Only the code that has begun a transaction can end it");
  }

  @Override
  public Transaction suspend() {
    return manager.active() == null ? null : new JtaTransaction(manager.swap(null));
  }

  @Override
  public void resume(Transaction suspended) {
    manager.swap(((JtaTransaction) suspended).scope);
  }

  @Override
  public void setTransactionTimeout(int seconds) throws SystemException {
    throw new SystemException("Set the timeout with @Transactional");
  }

  record JtaTransaction(Scope scope) implements Transaction {
    @Override
    public int getStatus() {
      return scope.transaction().isRollbackOnly()
          ? Status.STATUS_MARKED_ROLLBACK
          : Status.STATUS_ACTIVE;
    }

    @Override
    public void setRollbackOnly() {
      scope.transaction().setRollbackOnly();
    }

    @Override
    public void registerSynchronization(Synchronization synchronization) {
      scope.transaction().add(new JtaListener(synchronization));
    }

    @Override
    public void commit() {
      throw endedElsewhere();
    }

    @Override
    public void rollback() {
      throw endedElsewhere();
    }

    @Override
    public boolean enlistResource(XAResource resource) throws SystemException {
      throw new SystemException("An XAResource cannot take part in a Handfast transaction");
    }

    @Override
    public boolean delistResource(XAResource resource, int flag) {
      return false;
    }
  }

  private record JtaListener(Synchronization synchronization) implements CompletionListener {
    @Override
    public void beforeCommit() {
      synchronization.beforeCompletion();
    }

    @Override
    public void afterCompletion(boolean committed) {
      synchronization.afterCompletion(
          committed ? Status.STATUS_COMMITTED : Status.STATUS_ROLLEDBACK);
    }
  }
}
