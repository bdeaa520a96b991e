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
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.hibernate.engine.transaction.jta.platform.spi.JtaPlatform;
import org.hibernate.resource.jdbc.internal.LogicalConnectionProvidedImpl;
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
 * would stay there for ever if nobody ended it. Likewise, a session takes part in a method's
 * transaction only if it asks to.
 */
@SuppressWarnings("serial") // Hibernate's services are Serializable, but are never serialized.
final class SessionPlatform implements JtaPlatform, UserTransaction, SessionEventListener {
  private final HibernatePlatform unit;
  private final SharedSessionContractImplementor session;

  /** The last transaction that the application has begun on the session, or null. */
  private JtaTransaction own;

  /** The last transaction of a thread that the session has joined, or null. */
  private JtaTransaction joined;

  /** The check of the last transaction that has used the session without a join, or null. */
  private UnjoinedSession unjoined;

  private boolean isAskingToJoin;
  private int timeoutSeconds;

  private SessionPlatform(HibernatePlatform unit, SharedSessionContractImplementor session) {
    this.unit = unit;
    this.session = session;
  }

  private static boolean isRunning(JtaTransaction transaction) {
    return transaction != null && transaction.scope().transaction().outcome() == null;
  }

  private boolean hasOwn() {
    return isRunning(own);
  }

  /** Returns the transaction that the session is in, or is about to join; or null. */
  private JtaTransaction transaction() {
    if (hasOwn()) {
      return own;
    } else if (isRunning(joined)) {
      return joined;
    }
    JtaTransaction ofThread = unit.getTransaction();
    return ofThread != null && (isAskingToJoin || joinsUnasked(ofThread.scope())) ? ofThread : null;
  }

  /** A block or a handler takes all work outside of its methods. */
  private boolean joinsUnasked(Scope scope) {
    OutermostMethods methods = scope.transaction().methods();
    return methods != null && !methods.isRunning()
        || unit.isTransactionAware()
        || hasGivenConnection(session)
        // That of `getCurrentSession`, which nobody else would flush or close.
        || session instanceof SessionImplementor stateful && stateful.isAutoCloseSessionEnabled();
  }

  private static boolean hasGivenConnection(SharedSessionContractImplementor session) {
    return session.getJdbcCoordinator().getLogicalConnection()
        instanceof LogicalConnectionProvidedImpl;
  }

  private Scope scopeForConnection(Scope ofThread) {
    if (unit.manager().isChosenByHibernate()) {
      return ofThread;
    } else if (isRunning(joined)) {
      ManagedTransaction transaction = joined.scope().transaction();
      return transaction.isOffThread() || transaction.isSuspendedFor(unit.source())
          ? new Scope(transaction, Origin.HIBERNATE, null, null)
          : ofThread;
    } else if (ofThread == null || ofThread.origin() == Origin.CALLER || joinsUnasked(ofThread)) {
      return ofThread;
    }
    // Only the shared connection shows what earlier methods have written. But a tenant's provider
    // would change its schema under the running method.
    return ofThread.transaction().isSharedByMethods()
            && !SessionConnection.isChosenByTenant(session)
        ? ofThread
        : null;
  }

  private void join(Runnable joining) {
    boolean hadJoined = isRunning(joined);
    isAskingToJoin = true;
    try {
      joining.run();
    } finally {
      isAskingToJoin = false;
    }
    if (!hadJoined && isRunning(joined) && !hasGivenConnection(session)) {
      Branches branches = joined.scope().transaction().branches();
      if (!branches.isReadOnly() && !branches.isCalledMethod()) {
        // A result that is still open has kept a connection that commits each statement.
        session.getJdbcCoordinator().getLogicalConnection().afterTransaction();
      }
    }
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
    watchUnjoined();
    noteOwnTransaction(true);
    own = new JtaTransaction(scope);
    setTransactionTimeout(timeoutSeconds);
  }

  @Override
  public void commit() {
    noteOwnTransaction(false);
    own.scope().transaction().commit();
  }

  @Override
  public void rollback() {
    noteOwnTransaction(false);
    own.scope().transaction().rollBack();
  }

  private void noteOwnTransaction(boolean isRunning) {
    if (unjoined != null) {
      unjoined.noteOwnTransaction(isRunning);
    }
  }

  /** The session closes. A pool would roll its connection back. */
  @Override
  public void end() {
    if (own != null) {
      own.scope().transaction().rollBack();
    }
    if (unjoined != null) {
      unjoined.noteClose();
    }
  }

  @Override
  public void setRollbackOnly() {
    JtaTransaction transaction = transaction();
    if (transaction != null) {
      transaction.setRollbackOnly();
    }
  }

  @Override
  public int getStatus() {
    JtaTransaction transaction = transaction();
    return transaction == null ? Status.STATUS_NO_TRANSACTION : transaction.getStatus();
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
    if (!hasOwn()) {
      joined = unit.getTransaction();
      if (unjoined != null) {
        unjoined.noteJoin();
      }
    }
    transaction().registerSynchronization(synchronization);
  }

  /**
   * A session with an open result, such as Spring Batch's cursor, has a connection from outside of
   * the thread's transaction. If it joined, its writes would commit one by one, and its result end.
   */
  @Override
  public boolean canRegisterSynchronization() {
    boolean joins = getStatus() == Status.STATUS_ACTIVE && (hasOwn() || !hasOpenResult());
    if (!joins) {
      watchUnjoined();
    }
    return joins;
  }

  private void watchUnjoined() {
    JtaTransaction ofThread = unit.getTransaction();
    if (ofThread != null
        && (unjoined == null || !unjoined.isWatching())
        && !unit.manager().isChosenByHibernate()
        && !ofThread.scope().transaction().branches().isReadOnly()) {
      unit.watchEvents(session.getFactory());
      unjoined = new UnjoinedSession(session, ofThread.scope().transaction());
    }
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
      } else if (hasGivenConnection(session) && unit.manager().active() == null) {
        // No DataSource is asked for this connection, so Hibernate itself must commit it.
        return new org.hibernate.resource.transaction.backend.jdbc.internal
                .JdbcResourceLocalTransactionCoordinatorBuilderImpl()
            .buildTransactionCoordinator(owner, options);
      }
      var platform = new SessionPlatform(unit, session);
      session
          .getEventListenerManager()
          .addListener(new SessionScope(unit.manager(), platform::scopeForConnection));
      session.getEventListenerManager().addListener(platform);
      boolean tracksThread = session.getFactory().getSessionFactoryOptions().isJtaTrackByThread();
      return new JtaTransactionCoordinatorImpl(
          this, owner, joins, platform, /* preferUserTransactions= */ true, tracksThread) {
        @Override
        public boolean isTransactionActive() {
          if (platform.unjoined != null) {
            platform.unjoined.noteTransactionCheck();
          }
          return super.isTransactionActive();
        }

        @Override
        public void explicitJoin() {
          platform.join(super::explicitJoin);
        }
      };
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
