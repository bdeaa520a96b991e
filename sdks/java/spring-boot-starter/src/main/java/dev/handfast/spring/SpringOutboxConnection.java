package dev.handfast.spring;

import dev.handfast.OutboxTableException;
import dev.handfast.internal.Internals;
import dev.handfast.internal.jdbc.HibernateConnection;
import dev.handfast.internal.jdbc.OutboxConnection;
import jakarta.persistence.EntityManager;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.ConnectionProxy;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.support.SQLExceptionSubclassTranslator;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/** The connection that the thread's transaction has on a DataSource, whichever manager runs it. */
record SpringOutboxConnection(Supplier<DataSource> source) implements OutboxConnection {
  private static final boolean HAS_JPA =
      Internals.hasClass("jakarta.persistence.EntityManager")
          && Internals.hasClass("org.springframework.orm.jpa.EntityManagerHolder");
  private static final Method IS_TRANSACTION_ACTIVE = findIsTransactionActive();

  @Override
  public void write(Consumer<Connection> statement) {
    checkTransaction();
    if (HAS_JPA) {
      Jpa.flush();
    }
    MyBatisSessions.flushAndClear();
    read(
        connection -> {
          statement.accept(connection);
          return null;
        });
  }

  @Override
  public <T> T read(Function<Connection, T> query) {
    DataSource target = target();
    Connection connection = DataSourceUtils.getConnection(target);
    try {
      return query.apply(connection);
    } catch (OutboxTableException e) {
      throw translate(e);
    } finally {
      DataSourceUtils.releaseConnection(connection, target);
    }
  }

  /** Spring's managers bind their connection to the target of this proxy. */
  private DataSource target() {
    return source.get() instanceof TransactionAwareDataSourceProxy proxy
        ? proxy.getTargetDataSource()
        : source.get();
  }

  private void checkTransaction() {
    if (!SpringTransactions.isInOpenTransaction()) {
      throw new IllegalTransactionStateException(
          "WithCommit needs a transaction, and this thread has no open one: call it in a "
              + "@Transactional method, before the commit");
    } else if (TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
      throw new IllegalTransactionStateException(
          "WithCommit inserts a row, and the transaction is read-only: remove `readOnly`");
    }
    Object holder = TransactionSynchronizationManager.getResource(target());
    if (!isBoundByManager(holder)) {
      throw new IllegalTransactionStateException(
          "The thread's transaction is not on the DataSource of this WithCommit: use that "
              + "DataSource's manager, or SpringTransactions.withCommit(client, dataSource)");
    } else if (hasEnded(holder)) {
      throw transactionHasEnded();
    }
  }

  /** For a connection that the application has taken from Spring itself. */
  static void checkNotEnded(Connection connection) {
    for (Object resource :
        List.copyOf(TransactionSynchronizationManager.getResourceMap().values())) {
      if (resource instanceof ConnectionHolder holder
          && holder.getConnectionHandle() != null
          && isBoundByManager(holder)
          && hasEnded(holder)
          && isOrWraps(connection, holder.getConnection())) {
        throw transactionHasEnded();
      }
    }
  }

  private static boolean isOrWraps(Connection outer, Connection inner) {
    return outer == inner
        || outer instanceof ConnectionProxy proxy && isOrWraps(proxy.getTargetConnection(), inner);
  }

  private static boolean hasEnded(Object holder) {
    return !BoundConnection.isOwnHolder(holder) && !TransactionMarker.isOpen(holder);
  }

  private static IllegalTransactionStateException transactionHasEnded() {
    return new IllegalTransactionStateException(
        "WithCommit needs an open transaction, and this is a callback after a commit or "
            + "rollback: call it before the commit, or in a method with REQUIRES_NEW whose "
            + "transaction manager is a bean");
  }

  /**
   * JdbcTemplate binds a connection in the transaction of any other database too, and nobody
   * commits that one. Only its holder is synchronized and not active: JPA's manager sets neither
   * flag.
   */
  private static boolean isBoundByManager(Object resource) {
    return resource instanceof ConnectionHolder holder
        && (!holder.isSynchronizedWithTransaction()
            || Boolean.TRUE.equals(ReflectionUtils.invokeMethod(IS_TRANSACTION_ACTIVE, holder)));
  }

  private static Method findIsTransactionActive() {
    Method method = ReflectionUtils.findMethod(ConnectionHolder.class, "isTransactionActive");
    ReflectionUtils.makeAccessible(method);
    return method;
  }

  private static DataAccessException translate(OutboxTableException failure) {
    String task = failure.getMessage();
    DataAccessException known =
        new SQLExceptionSubclassTranslator().translate(task, null, failure.getCause());
    return known == null ? new UncategorizedSQLException(task, null, failure.getCause()) : known;
  }

  /** A class of its own, which an application without JPA never loads. */
  private static final class Jpa {
    private static final boolean HAS_HIBERNATE = Internals.hasClass("org.hibernate.Session");

    static void flush() {
      // A flush may bind further resources.
      Map.copyOf(TransactionSynchronizationManager.getResourceMap())
          .forEach(
              (factory, resource) -> {
                if (resource instanceof EntityManagerHolder holder) {
                  flush(factory, holder.getEntityManager());
                }
              });
    }

    private static void flush(Object factory, EntityManager entities) {
      // That of open-in-view is also on the thread in a transaction that it takes no part in.
      if (!entities.isOpen()
          || !entities.isJoinedToTransaction()
          || (HAS_HIBERNATE && HibernateConnection.isFlushedManually(entities))) {
        return;
      }
      try {
        entities.flush();
      } catch (RuntimeException e) {
        throw DataAccessUtils.translateIfNecessary(
            e,
            factory instanceof EntityManagerFactoryInfo info && info.getJpaDialect() != null
                ? info.getJpaDialect()
                : EntityManagerFactoryUtils::convertJpaAccessExceptionIfPossible);
      }
    }
  }
}
