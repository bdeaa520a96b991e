package dev.handfast.spring;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.EntityTransaction;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaDialect;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * The EntityManager of a persistence unit on an ignored DataSource. Without a transaction, JPA
 * would drop its changes. So it gets a local one, which flushes before the commit of the other
 * databases, and commits after it.
 *
 * <p>As a synchronization, it also makes way for the unit's own transaction manager, if any.
 */
final class IgnoredEntityManager implements ThreadResource, TransactionSynchronization {
  private final EntityManagerFactory factory;
  private final JpaDialect dialect;
  private final ManagedTransaction transaction;
  private final EntityManagerHolder earlier;
  private final EntityManagerHolder holder;
  private final EntityManager entities;
  private final boolean isOwn;
  private EntityTransaction local;
  private Object dialectState;
  private boolean isBound;

  IgnoredEntityManager(EntityManagerFactory factory, ManagedTransaction transaction) {
    var info = (EntityManagerFactoryInfo) factory;
    this.factory = factory;
    this.dialect = info.getJpaDialect();
    this.transaction = transaction;
    earlier = (EntityManagerHolder) TransactionSynchronizationManager.getResource(factory);
    isOwn = earlier == null || !earlier.getEntityManager().isOpen();
    entities = isOwn ? info.createNativeEntityManager(null) : earlier.getEntityManager();
    holder =
        new EntityManagerHolder(entities) {
          @Override
          public EntityManager getEntityManager() {
            begin();
            return entities;
          }
        };
    holder.setSynchronizedWithTransaction(true);
    // Inside a transaction of the unit's own manager, its work belongs to that.
    if (isOwn || !entities.getTransaction().isActive()) {
      resume();
      if (!isOwn) {
        // The method may change an entity of open-in-view without calling the EntityManager.
        begin();
      }
    }
  }

  static String routerRefusal(EntityManagerFactory factory) {
    return "The persistence unit `"
        + ((EntityManagerFactoryInfo) factory).getPersistenceUnitName()
        + "` would commit alone, because its DataSource is ignored, but that routes to a "
        + "DataSource in Handfast's transactions: make the router a bean that is not in "
        + "`handfast.ignored-data-sources`, or list its targets there too";
  }

  private void begin() {
    if (local == null && transaction.outcome() == null) {
      local = entities.getTransaction();
      long requests = transaction.connectionRequests();
      local.begin();
      if (transaction.connectionRequests() != requests) {
        // Its own commit would fail on the transaction's connection, after the work is saved.
        transaction.fail(new IllegalTransactionStateException(routerRefusal(factory)));
      }
      dialectState =
          dialect.prepareTransaction(entities, transaction.branches().isReadOnly(), null);
    }
  }

  @Override
  public TransactionSynchronization synchronization() {
    return isBound ? this : null;
  }

  @Override
  public void suspend() {
    if (isBound) {
      TransactionSynchronizationManager.unbindResource(factory);
      isBound = false;
    }
  }

  @Override
  public void resume() {
    TransactionSynchronizationManager.unbindResourceIfPossible(factory);
    TransactionSynchronizationManager.bindResource(factory, holder);
    isBound = true;
  }

  @Override
  public void flush() {
    if (local != null && !transaction.branches().isReadOnly()) {
      if (local.getRollbackOnly()) {
        transaction.setRollbackOnly();
      } else {
        entities.flush();
      }
    }
  }

  @Override
  public void beforeCommit() {
    flush();
  }

  @Override
  public void commitAlone() {
    if (local != null && local.isActive()) {
      try {
        // It has been flushed, and a second flush would store the late changes of listeners.
        Object state = dialect.prepareTransaction(entities, true, null);
        local.commit();
        dialect.cleanupTransaction(state);
      } catch (RuntimeException e) {
        RuntimeException cause = e.getCause() instanceof RuntimeException inner ? inner : e;
        throw DataAccessUtils.translateIfNecessary(cause, dialect);
      }
    }
  }

  @Override
  public RuntimeException translate(RuntimeException failure) {
    return dialect.translateExceptionIfPossible(failure);
  }

  @Override
  public void release() {
    try {
      if (local != null && local.isActive()) {
        local.rollback();
        entities.clear();
      }
      dialect.cleanupTransaction(dialectState);
    } finally {
      if (isBound) {
        suspend();
        if (earlier != null) {
          TransactionSynchronizationManager.bindResource(factory, earlier);
        }
      }
      if (isOwn) {
        EntityManagerFactoryUtils.closeEntityManager(entities);
      }
    }
  }
}
