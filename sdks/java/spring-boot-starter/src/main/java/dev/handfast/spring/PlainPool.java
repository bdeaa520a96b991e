package dev.handfast.spring;

import dev.handfast.internal.Internals;
import dev.handfast.service.LocalScope;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Lets Spring's own manager of a pool run a transaction on a connection that the SDK lends it. So
 * repositories, {@code JdbcTemplate} and {@code @Transactional} methods take part in a step.
 */
final class PlainPool implements LocalScope {
  static final String TRANSACTION_NAME = PlainPool.class.getName();

  private static final boolean HAS_HIBERNATE =
      Internals.hasClass("org.hibernate.Session")
          && Internals.hasClass("org.springframework.orm.jpa.JpaTransactionManager");

  private final DataSource pool;
  private final List<DataSource> sources;
  private final PlatformTransactionManager manager;
  // The one of the sources to which the manager binds its connection.
  private final DataSource managed;
  // It is null unless the manager is for JPA.
  private final PlainJpa jpa;

  /** Takes beans that have the same pool {@link #behind} them, and all managers. */
  PlainPool(List<DataSource> beans, Collection<PlatformTransactionManager> managers) {
    pool = behind(beans.getFirst());
    jpa = HAS_HIBERNATE ? PlainJpa.find(pool, managers) : null;
    if (jpa != null) {
      manager = jpa.manager();
      managed = jpa.source();
    } else {
      DataSourceTransactionManager jdbc = jdbcManager(managers);
      manager = jdbc;
      managed = jdbc.getDataSource();
    }
    sources = Stream.concat(Stream.of(pool, managed), beans.stream()).distinct().toList();
  }

  /** Other wrappers may choose another user or schema, so their connections are not the same. */
  static DataSource behind(DataSource source) {
    boolean isSame =
        source instanceof LazyConnectionDataSourceProxy
            || source instanceof TransactionAwareDataSourceProxy;
    return isSame ? behind(((DelegatingDataSource) source).getTargetDataSource()) : source;
  }

  private DataSourceTransactionManager jdbcManager(Collection<PlatformTransactionManager> all) {
    for (PlatformTransactionManager one : all) {
      if (one instanceof DataSourceTransactionManager jdbc
          && behind(jdbc.getDataSource()) == pool) {
        return jdbc;
      }
    }
    var own = new DataSourceTransactionManager(pool);
    TransactionMarker.install(own);
    return own;
  }

  /** The pool and its proxies. */
  List<DataSource> sources() {
    return sources;
  }

  @Override
  public DataSource pool() {
    return pool;
  }

  /** Runs work in which each write through Spring fails. */
  Object runWithoutWrites(Callable<?> work) throws Exception {
    try (Connection connection = ReadingConnection.on(pool)) {
      return run(connection, work, () -> null, () -> {});
    }
  }

  @Override
  public <T> T run(Connection connection, Callable<T> work, Callable<?> commit, Runnable rollBack)
      throws Exception {
    var lent = new LentConnection(connection, commit, rollBack);
    List<Object> keys = new ArrayList<>(sources);
    if (jpa != null) {
      keys.add(jpa.factory());
    }
    Runnable resume = Suspension.of(keys);
    try (AutoCloseable _ = bind(lent.proxy())) {
      return runTransaction(lent, work);
    } finally {
      keys.forEach(TransactionSynchronizationManager::unbindResourceIfPossible);
      resume.run();
    }
  }

  /** Spring's managers begin on what they find bound to the thread, and do not close it. */
  private AutoCloseable bind(Connection connection) {
    for (DataSource source : sources) {
      // The manager for JPA binds the connection of its EntityManager itself.
      if (jpa == null || source != managed) {
        var holder = new ConnectionHolder(connection);
        // Otherwise the first release of the connection would take it from the holder.
        holder.requested();
        TransactionSynchronizationManager.bindResource(source, holder);
      }
    }
    return jpa == null ? null : jpa.bind(connection);
  }

  private <T> T runTransaction(LentConnection lent, Callable<T> work) throws Exception {
    var definition = new DefaultTransactionDefinition();
    definition.setName(TRANSACTION_NAME);
    TransactionStatus status = manager.getTransaction(definition);
    T value;
    try {
      value = work.call();
    } catch (Exception | Error e) {
      lent.allowEnd();
      try {
        manager.rollback(status);
      } catch (RuntimeException second) {
        e.addSuppressed(second);
      }
      throw e;
    }
    lent.allowEnd();
    try {
      manager.commit(status);
    } catch (RuntimeException e) {
      // The caller needs its own exception, not Spring's translation of it.
      throw Objects.requireNonNullElse(lent.commitFailure(), e);
    }
    return value;
  }
}
