package dev.handfast.spring;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.RollbackException;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import javax.sql.DataSource;
import org.hibernate.FlushMode;
import org.hibernate.SessionEventListener;
import org.hibernate.engine.jdbc.spi.JdbcCoordinator;
import org.hibernate.engine.spi.SessionImplementor;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaDialect;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * The EntityManager of one persistence unit in one transaction.
 *
 * <p>It is bound at the start, as JpaTransactionManager does it. Spring's way for JTA, at the first
 * use, would lose changes to entities that open-in-view has loaded before, and would close it
 * before the last flush.
 */
final class BoundEntityManager implements ThreadResource {
  // Hibernate rounds down, and the node's deadline should come first, because it says more.
  private static final long STATEMENT_GRACE_SECONDS = 2;

  private final EntityManagerFactory factory;
  private final JpaDialect dialect;
  private final ManagedTransaction transaction;
  private final AtomicLong statements = new AtomicLong();
  private final AtomicInteger flushes = new AtomicInteger();
  private final AtomicBoolean isUsedSinceFlush = new AtomicBoolean();

  /** What was on the thread before, as with open-in-view; or null. */
  private final EntityManagerHolder earlier;

  private final EntityManagerHolder holder;
  private final SessionImplementor session;
  private final ManagedDataSource source;
  private final boolean isOwn;
  private final Object dialectState;

  /** The flush mode from before the changes were held, or null. */
  private FlushMode heldMode;

  /** Whether the running method would have opened its session for another tenant. */
  private boolean hasWrongTenant;

  BoundEntityManager(
      EntityManagerFactory factory, ManagedDataSource source, ManagedTransaction transaction) {
    var info = (EntityManagerFactoryInfo) factory;
    this.factory = factory;
    this.source = source;
    this.dialect = info.getJpaDialect();
    this.transaction = transaction;
    earlier = (EntityManagerHolder) TransactionSynchronizationManager.getResource(factory);
    isOwn = earlier == null || !earlier.getEntityManager().isOpen();
    EntityManager entities =
        isOwn ? info.createNativeEntityManager(null) : earlier.getEntityManager();
    session = entities.unwrap(SessionImplementor.class);
    session.joinTransaction();
    if (!session.isJoinedToTransaction()) {
      throw new CannotCreateTransactionException(
          "The persistence unit `" + info.getPersistenceUnitName() + "` needs the type JTA");
    }
    prepareConnection();
    session.addEventListeners(new Counter(statements, flushes, isUsedSinceFlush));
    boolean isReadOnly = transaction.branches().isReadOnly();
    dialectState = dialect.prepareTransaction(entities, isReadOnly, null);
    if (isOwn && isReadOnly) {
      session.setDefaultReadOnly(true);
    }
    holder =
        new EntityManagerHolder(entities) {
          @Override
          public EntityManager getEntityManager() {
            checkTenant();
            isUsedSinceFlush.set(true);
            return entities;
          }
        };
    holder.setSynchronizedWithTransaction(true);
    transaction.applyTimeout(holder);
    TransactionSynchronizationManager.unbindResourceIfPossible(factory);
    bind();
  }

  private void prepareConnection() {
    JdbcCoordinator jdbc = session.getJdbcCoordinator();
    if (transaction.hasTimeout()) {
      // Spring limits only queries, and not a flush or `find`.
      long seconds = transaction.timeoutSeconds() + STATEMENT_GRACE_SECONDS;
      jdbc.setTransactionTimeOut((int) Math.min(seconds, Integer.MAX_VALUE));
    }
    if (SessionConnection.isChosenByTenant(session)) {
      var connection = new SessionConnection(session, transaction, source);
      session.addEventListeners(connection);
      transaction.add(connection);
    }
  }

  @Override
  public void noteMethod(boolean isRunning) {
    var resolver = session.getFactory().getCurrentTenantIdentifierResolver();
    hasWrongTenant =
        isRunning
            && isOwn
            && resolver != null
            && !Objects.equals(
                resolver.resolveCurrentTenantIdentifier(), session.getTenantIdentifierValue());
  }

  @Override
  public void beforeJdbc(DataSource used) {
    if (hasWrongTenant && used == source && SessionConnection.isChosenByTenant(session)) {
      checkTenant();
    }
  }

  private void checkTenant() {
    if (hasWrongTenant) {
      throw transaction.fail(
          new IllegalTransactionStateException(
              "The tenant has changed since the block or handler began, whose methods share one "
                  + "session: set the tenant before it, or use REQUIRES_NEW to commit without it"));
    }
  }

  @Override
  public void bind() {
    TransactionSynchronizationManager.bindResource(factory, holder);
  }

  @Override
  public void unbind() {
    TransactionSynchronizationManager.unbindResource(factory);
  }

  @Override
  public void beforeCommit() {
    isUsedSinceFlush.set(false);
  }

  @Override
  public boolean flushAgainIfUsed() {
    boolean isUsed = isUsedSinceFlush.getAndSet(false);
    if (isUsed) {
      session.beforeTransactionCompletion();
    }
    return isUsed;
  }

  @Override
  public void forgetChanges() {
    if (session.getHibernateFlushMode() != FlushMode.MANUAL) {
      new EntityChanges(session).forget();
    }
  }

  @Override
  public RuntimeException wrap(RuntimeException failure) {
    var cause = new RollbackException("Error while committing the transaction", failure);
    return new TransactionSystemException("Could not commit JPA transaction", cause);
  }

  @Override
  public void flush() {
    if (session.getHibernateFlushMode() != FlushMode.MANUAL) {
      session.flush();
    }
  }

  @Override
  public void holdChanges(boolean holds) {
    if (holds && heldMode == null) {
      heldMode = session.getHibernateFlushMode();
      session.setHibernateFlushMode(FlushMode.MANUAL);
    } else if (!holds && heldMode != null) {
      session.setHibernateFlushMode(heldMode);
      heldMode = null;
    }
  }

  @Override
  public boolean hasChanges() {
    return new EntityChanges(session).exist();
  }

  @Override
  public boolean isBusy() {
    var context = session.getPersistenceContextInternal();
    return flushes.get() > 0 || context.getCascadeLevel() > 0 || !context.isLoadFinished();
  }

  @Override
  public long statementCount() {
    return statements.get();
  }

  @Override
  public RuntimeException translate(RuntimeException failure) {
    return dialect.translateExceptionIfPossible(failure);
  }

  @Override
  public void release() {
    hasWrongTenant = false;
    unbind();
    if (earlier != null) {
      TransactionSynchronizationManager.bindResource(factory, earlier);
    }
    // After an unknown outcome, its entities may be wrong, and Hibernate still waits for the end.
    if (isOwn || !transaction.hasToldListeners()) {
      EntityManagerFactoryUtils.closeEntityManager(holder.getEntityManager());
    } else {
      holdChanges(false);
      dialect.cleanupTransaction(dialectState);
    }
  }

  private record Counter(
      AtomicLong statements, AtomicInteger runningFlushes, AtomicBoolean isUsedSinceFlush)
      implements SessionEventListener {
    @Override
    public void jdbcPrepareStatementStart() {
      statements.incrementAndGet();
    }

    @Override
    public void flushStart() {
      runningFlushes.incrementAndGet();
    }

    @Override
    public void flushEnd(int entities, int collections) {
      runningFlushes.decrementAndGet();
      isUsedSinceFlush.set(false);
    }

    @Override
    public void partialFlushStart() {
      flushStart();
    }

    @Override
    public void partialFlushEnd(int entities, int collections) {
      runningFlushes.decrementAndGet();
    }
  }
}
