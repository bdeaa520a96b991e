package dev.handfast.spring;

import dev.handfast.service.LocalScope;
import java.lang.reflect.Method;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** The routing DataSource behind a managed one, which can choose a target without connecting. */
final class Router {
  /** A router may look its tenant up in a transaction, whose begin must not ask it again. */
  private static final ThreadLocal<Boolean> IS_CHOOSING = ThreadLocal.withInitial(() -> false);

  private final HandfastTransactionManager manager;
  private final ManagedDataSource source;
  private final AbstractRoutingDataSource router;
  private final Method determineTarget;

  /** Whether a target's connection is the same as one that comes through the bean. */
  private final boolean isDirect;

  private volatile boolean isLazy;

  private Router(
      HandfastTransactionManager manager,
      ManagedDataSource source,
      AbstractRoutingDataSource router) {
    this.manager = manager;
    this.source = source;
    this.router = router;
    determineTarget =
        ReflectionUtils.findMethod(AbstractRoutingDataSource.class, "determineTargetDataSource");
    ReflectionUtils.makeAccessible(determineTarget);
    Method connect = ClassUtils.getMethod(router.getClass(), "getConnection");
    isDirect =
        source.pool() == router && connect.getDeclaringClass() == AbstractRoutingDataSource.class;
    isLazy =
        source.pool() != router
            && unwrap(source.pool(), LazyConnectionDataSourceProxy.class) != null;
  }

  /** Returns null if the source has no router. */
  static Router behind(HandfastTransactionManager manager, ManagedDataSource source) {
    var router = unwrap(source.pool(), AbstractRoutingDataSource.class);
    return router == null ? null : new Router(manager, source, router);
  }

  static <T> T unwrap(DataSource source, Class<T> type) {
    try {
      return source.isWrapperFor(type) ? source.unwrap(type) : null;
    } catch (SQLException | RuntimeException e) {
      return null;
    }
  }

  /** Whether a lazy proxy puts the choice off until the first statement. */
  boolean isLazy() {
    return isLazy;
  }

  void noteLazyProxy() {
    isLazy = true;
  }

  /** Returns the target for the thread's key, or null if that says nothing. */
  DataSource choose() {
    if (IS_CHOOSING.get() || manager.isChosenByHibernate()) {
      return null;
    }
    IS_CHOOSING.set(true);
    try {
      return source.borrow(
          () -> (DataSource) ReflectionUtils.invokeMethod(determineTarget, router));
    } catch (SQLException | RuntimeException e) {
      // The method may not use this database. If it does, the router raises when it connects.
      return null;
    } finally {
      IS_CHOOSING.remove();
    }
  }

  /**
   * Returns the DataSource that connects to a target. A change of the key is refused, because the
   * program expects the new target, while Spring's own managers write to the old one. A reader's
   * router may take turns among replicas.
   */
  DataSource poolFor(DataSource target, boolean isReadOnly) {
    if (isDirect && (isLazy || isReadOnly || !choosesOtherThan(target))) {
      return target instanceof LocalScope managed ? managed.pool() : target;
    } else if (!isDirect && (isLazy || choose() == target)) {
      return source.pool();
    }
    throw new IllegalTransactionStateException(
        "The key of the router `"
            + source.beanName()
            + "` has changed since the transaction began: set it before the method, or put a "
            + "LazyConnectionDataSourceProxy in front to choose at the first statement");
  }

  private boolean choosesOtherThan(DataSource target) {
    DataSource current = choose();
    return current != null && current != target;
  }
}
