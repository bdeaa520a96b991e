package dev.handfast.spring;

import dev.handfast.internal.jdbc.Guard;
import dev.handfast.service.LocalScope;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.springframework.core.InfrastructureProxy;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.util.ClassUtils;

/**
 * Takes the place of a DataSource bean, and gives out the connection of the thread's transaction.
 */
final class ManagedDataSource extends DelegatingDataSource
    implements LocalScope, ThreadResource.Factory {
  private static final boolean HAS_DYNAMIC_DATASOURCE =
      ClassUtils.isPresent(
          "com.baomidou.dynamic.datasource.DynamicRoutingDataSource",
          ManagedDataSource.class.getClassLoader());

  private final HandfastTransactionManager manager;
  private final String beanName;
  private final String resource;
  private final boolean isLocalFirst;
  private final TenantVariables tenantVariables;
  private final Router router;
  private final DynamicRouter dynamicRouter;
  private final Set<DataSource> lateWrappers = ConcurrentHashMap.newKeySet();

  ManagedDataSource(
      HandfastTransactionManager manager,
      String beanName,
      HandfastProperties properties,
      DataSource pool) {
    super(pool);
    this.manager = manager;
    this.beanName = beanName;
    this.resource = properties.resources().get(beanName);
    this.isLocalFirst = properties.localFirst().contains(beanName);
    this.tenantVariables = new TenantVariables(properties.tenantVariables());
    this.router = Router.behind(manager, this);
    this.dynamicRouter =
        HAS_DYNAMIC_DATASOURCE && router == null ? DynamicRouter.behind(this) : null;
  }

  /** Returns the managed DataSource that this one is, or passes its calls on to; or null. */
  static ManagedDataSource behind(DataSource source) {
    if (source instanceof ManagedDataSource managed) {
      return managed;
    } else if (source instanceof InfrastructureProxy proxy
        && proxy.getWrappedObject() instanceof ManagedDataSource managed) {
      return managed;
    }
    return source instanceof DelegatingDataSource outer
        ? behind(outer.getTargetDataSource())
        : null;
  }

  /** Returns Spring's wrapper of this type on the way to the managed DataSource, or null. */
  static <T> T wrapperIn(DataSource source, Class<T> type) {
    if (type.isInstance(source)) {
      return type.cast(source);
    }
    return source instanceof DelegatingDataSource outer && !(outer instanceof ManagedDataSource)
        ? wrapperIn(outer.getTargetDataSource(), type)
        : null;
  }

  static boolean isManaged(DataSource source) {
    return source instanceof ManagedDataSource
        || source instanceof InfrastructureProxy proxy
            && proxy.getWrappedObject() instanceof ManagedDataSource;
  }

  static boolean isBehind(DataSource source) {
    return behind(source) != null;
  }

  /** As {@link #behind}, but it also asks wrappers that are not Spring's, such as a logger. */
  static ManagedDataSource wrappedBy(DataSource source) {
    if (source instanceof DelegatingDataSource outer && !(outer instanceof ManagedDataSource)) {
      return wrappedBy(outer.getTargetDataSource());
    } else if (source == null || source instanceof AbstractRoutingDataSource) {
      // A router would respond for one of its targets.
      return null;
    }
    try {
      return source.isWrapperFor(ManagedDataSource.class)
          ? source.unwrap(ManagedDataSource.class)
          : null;
    } catch (SQLException | RuntimeException e) {
      return null;
    }
  }

  /**
   * Takes a connection from the pool. That may be a router or a logger in front of another managed
   * DataSource, which must not make the same connection a part of the transaction a second time.
   */
  <T> T borrow(PoolWaits.Borrowing<T> borrowing) throws SQLException {
    var scope = manager.swap(null);
    try {
      return borrowing.run();
    } finally {
      manager.swap(scope);
    }
  }

  /** Returns null unless the pool is a routing DataSource, or wraps one. */
  Router router() {
    return router;
  }

  /** Returns the target that dynamic-datasource would choose now, or null if it has no say. */
  Object dynamicTarget() {
    return dynamicRouter == null || manager.isChosenByHibernate() ? null : dynamicRouter.choose();
  }

  /** The wrappers that choose at the first statement, without the check of {@link WrapperKey}. */
  Set<DataSource> lateWrappers() {
    return lateWrappers;
  }

  TenantVariables tenantVariables() {
    return tenantVariables;
  }

  boolean isInDryRun() {
    return DryRun.current() != null && manager.active() == null;
  }

  String beanName() {
    return beanName;
  }

  /** Returns the node's name for the database, or null if it has only local transactions. */
  String resource() {
    return resource;
  }

  /** Whether it begins locally even in MySQL, where it then refuses a second participant. */
  boolean isLocalFirst() {
    return isLocalFirst;
  }

  @Override
  public DataSource pool() {
    return obtainTargetDataSource();
  }

  @Override
  public Connection getConnection() throws SQLException {
    ManagedTransaction transaction = manager.active();
    if (transaction == null || !isIn(transaction)) {
      return isInDryRun() ? DryRun.current().connection(pool()) : borrow(pool()::getConnection);
    }
    transaction.resources().forEach(resource -> resource.beforeJdbc(this));
    return ConnectionSettings.watch(transaction.connection(this));
  }

  /** Whether it gives this thread the connection of that transaction now. */
  boolean isIn(ManagedTransaction transaction) {
    return manager.active() == transaction
        && (manager.isChosenByHibernate() || !transaction.isSuspendedFor(this));
  }

  @Override
  public Connection getConnection(String user, String password) throws SQLException {
    if (manager.active() != null) {
      throw new SQLException("A connection of another user cannot take part in the transaction");
    }
    return pool().getConnection(user, password);
  }

  @Override
  public <T> T run(Connection connection, Callable<T> work, Callable<?> commit, Runnable rollBack)
      throws Exception {
    var commitFailure = new AtomicReference<Exception>();
    Callable<?> watchedCommit =
        () -> {
          try {
            return commit.call();
          } catch (Exception e) {
            commitFailure.set(e);
            throw e;
          }
        };
    var local = new LocalConnection(connection, Guard.of(connection), watchedCommit, rollBack);
    try {
      return manager.run(Branches.on(this, local), work);
    } catch (RuntimeException e) {
      // The caller needs its own exception, not Spring's translation of it.
      throw commitFailure.get() != null ? commitFailure.get() : e;
    }
  }

  @Override
  public ThreadResource open(ManagedTransaction transaction) {
    return new BoundConnection(this, this, transaction);
  }
}
