package dev.handfast.spring;

import dev.handfast.spring.HandfastTransactionManager.Origin;
import dev.handfast.spring.HandfastTransactionManager.Scope;
import dev.handfast.spring.HibernatePlatform.JtaTransaction;
import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import jakarta.transaction.Transaction;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.UserTransaction;
import org.hibernate.SessionEventListener;
import org.hibernate.boot.registry.StandardServiceRegistryBuilder;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.hibernate.engine.transaction.jta.platform.spi.JtaPlatform;
import org.hibernate.resource.jdbc.spi.PhysicalConnectionHandlingMode;
import org.hibernate.resource.transaction.backend.jta.internal.JtaTransactionCoordinatorImpl;
import org.hibernate.resource.transaction.spi.TransactionCoordinator;
import org.hibernate.resource.transaction.spi.TransactionCoordinatorBuilder;
import org.hibernate.resource.transaction.spi.TransactionCoordinatorOwner;
import org.hibernate.service.spi.ServiceContributor;
import org.springframework.transaction.TransactionDefinition;

/**
 * JTA as one session sees it. A transaction that the application begins on the session belongs to
 * the session, as without the starter. On the thread, it would take in the work of other code, and
 * would stay there for ever if nobody ended it.
 */
@SuppressWarnings("serial") // Hibernate's services are Serializable, but are never serialized.
final class SessionPlatform implements JtaPlatform, UserTransaction, SessionEventListener {
  private final HibernatePlatform unit;
  private final SharedSessionContractImplementor session;

  /** The last transaction that the application has begun on the session, or null. */
  private JtaTransaction own;

  private int timeoutSeconds;

  private SessionPlatform(HibernatePlatform unit, SharedSessionContractImplementor session) {
    this.unit = unit;
    this.session = session;
  }

  private boolean hasOwn() {
    return own != null && own.scope().transaction().outcome() == null;
  }

  @Override
  public void begin() {
    var transaction =
        new ManagedTransaction(Branches.local(), TransactionDefinition.TIMEOUT_DEFAULT);
    var scope = new Scope(transaction, Origin.HIBERNATE, null, null);
    var connection = new SessionConnection(session, transaction, unit.source());
    transaction.add(connection);
    // An open result may have kept one that commits each statement.
    connection.releaseConnection();
    Scope outer = unit.manager().swap(scope);
    try {
      connection.hold();
    } catch (RuntimeException | Error e) {
      transaction.rollBack();
      throw e;
    } finally {
      unit.manager().swap(outer);
    }
    if (own == null) {
      session.getEventListenerManager().addListener(this);
    }
    own = new JtaTransaction(scope);
    setTransactionTimeout(timeoutSeconds);
  }

  @Override
  public void commit() {
    own.scope().transaction().commit();
  }

  @Override
  public void rollback() {
    own.scope().transaction().rollBack();
  }

  /** The session closes. A pool would roll its connection back. */
  @Override
  public void end() {
    rollback();
  }

  @Override
  public void setRollbackOnly() {
    if (hasOwn()) {
      own.setRollbackOnly();
    } else {
      unit.setRollbackOnly();
    }
  }

  @Override
  public int getStatus() {
    return hasOwn() ? own.getStatus() : unit.getStatus();
  }

  @Override
  public void setTransactionTimeout(int seconds) {
    timeoutSeconds = seconds;
    if (seconds > 0 && getStatus() == Status.STATUS_ACTIVE) {
      session.getJdbcCoordinator().setTransactionTimeOut(seconds);
    }
  }

  @Override
  public void registerSynchronization(Synchronization synchronization) {
    (hasOwn() ? own : unit.getTransaction()).registerSynchronization(synchronization);
  }

  /**
   * A session with an open result, such as Spring Batch's cursor, has a connection from outside of
   * the thread's transaction. If it joined, its writes would commit one by one, and its result end.
   */
  @Override
  public boolean canRegisterSynchronization() {
    return getStatus() == Status.STATUS_ACTIVE && (hasOwn() || !hasOpenResult());
  }

  private boolean hasOpenResult() {
    var connection = session.getJdbcCoordinator().getLogicalConnection();
    return connection.getResourceRegistry().hasRegisteredResources();
  }

  @Override
  public int getCurrentStatus() {
    return getStatus();
  }

  @Override
  public UserTransaction retrieveUserTransaction() {
    return this;
  }

  @Override
  public TransactionManager retrieveTransactionManager() {
    return unit;
  }

  @Override
  public Object getTransactionIdentifier(Transaction transaction) {
    return transaction;
  }

  /** Hibernate finds it in META-INF/services. For a setting, it would warn at each start. */
  public static final class Contributor implements ServiceContributor {
    @Override
    public void contribute(StandardServiceRegistryBuilder services) {
      if (services.getSettings().get(HibernatePlatform.SETTING) instanceof HibernatePlatform unit) {
        services.addService(TransactionCoordinatorBuilder.class, new CoordinatorBuilder(unit));
      }
    }
  }

  private record CoordinatorBuilder(HibernatePlatform unit)
      implements TransactionCoordinatorBuilder {
    @Override
    public TransactionCoordinator buildTransactionCoordinator(
        TransactionCoordinatorOwner owner, Options options) {
      boolean joins = options.shouldAutoJoinTransaction();
      if (!(owner.getJdbcSessionOwner() instanceof SharedSessionContractImplementor session)) {
        // Hibernate reads the database's metadata without a session.
        return new JtaTransactionCoordinatorImpl(this, owner, joins, unit, false, false);
      }
      return new JtaTransactionCoordinatorImpl(
          this,
          owner,
          joins,
          new SessionPlatform(unit, session),
          /* preferUserTransactions= */ true,
          session.getFactory().getSessionFactoryOptions().isJtaTrackByThread());
    }

    @Override
    public boolean isJta() {
      return true;
    }

    @Override
    public PhysicalConnectionHandlingMode getDefaultConnectionHandlingMode() {
      return PhysicalConnectionHandlingMode.DELAYED_ACQUISITION_AND_RELEASE_AFTER_STATEMENT;
    }
  }
}
