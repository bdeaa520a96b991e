package dev.handfast.spring;

import java.lang.reflect.Modifier;
import java.sql.SQLException;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.framework.AopConfigException;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.core.NativeDetector;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.transaction.IllegalTransactionStateException;

/**
 * Refuses a change of a {@link CustomWrapper}'s key between a method's begin and its first
 * statement. Spring's own managers use the old key, but a late connection would use the new one.
 *
 * <p>To connect at the begin would make the database a participant of methods that never use it.
 */
final class WrapperKey implements ThreadResource {
  private record Choice(Set<DataSource> pools, List<String> settings) {}

  private final DataSource wrapper;
  private final ManagedDataSource managed;
  private final ManagedTransaction transaction;

  /** It is null if it is unknown, or has been checked. */
  private Choice atBegin;

  WrapperKey(DataSource wrapper, ManagedDataSource managed, ManagedTransaction transaction) {
    this.wrapper = wrapper;
    this.managed = managed;
    this.transaction = transaction;
  }

  /** For a wrapper whose pool is no bean, and which is therefore behind the managed DataSource. */
  static void manage(HandfastTransactionManager manager, ManagedDataSource managed) {
    if (!(managed.pool() instanceof DelegatingDataSource wrapper)
        || !CustomWrapper.choosesAtOnce(wrapper)
        || managed.router() != null) {
      return;
    }
    manager.manage(transaction -> new WrapperKey(wrapper, managed, transaction));
    // The getter may be the application's, and need a key.
    Object target = new DirectFieldAccessor(wrapper).getPropertyValue("targetDataSource");
    if (target instanceof DataSource pool && canExtend(pool.getClass())) {
      wrapper.setTargetDataSource(withDryRuns(pool));
    }
  }

  private static boolean canExtend(Class<?> type) {
    return !NativeDetector.inNativeImage()
        && Stream.of(type.getMethods())
            .filter(method -> method.getDeclaringClass() != Object.class)
            .noneMatch(method -> Modifier.isFinal(method.getModifiers()));
  }

  /** It keeps the pool's class, to which the wrapper may cast its target. */
  private static DataSource withDryRuns(DataSource pool) {
    var proxy = new ProxyFactory(pool);
    proxy.setProxyTargetClass(true);
    MethodInterceptor inDryRun =
        call ->
            DryRun.current() != null
                    && call.getMethod().getName().equals("getConnection")
                    && call.getArguments().length == 0
                ? DryRun.current().connection(pool)
                : call.proceed();
    proxy.addAdvice(inDryRun);
    try {
      return (DataSource) proxy.getProxy();
    } catch (AopConfigException e) {
      return pool;
    }
  }

  private static void warn(DataSource wrapper) {
    LogFactory.getLog(WrapperKey.class)
        .warn(
            "`"
                + wrapper.getClass().getName()
                + "` is asked at a method's first statement, and a change of its key until then "
                + "cannot be noticed: set the key before the method");
  }

  @Override
  public void noteKey() {
    // A wrapper that sets nothing may limit the connections, and wait for this transaction's own.
    boolean isAskedNoMore =
        wrapper == managed.pool()
            && transaction.branches().isConnected(managed)
            && !transaction.branches().wrapperSettings().containsKey(managed);
    atBegin = isAskedNoMore ? null : choose();
  }

  @Override
  public void noteMethod(boolean isRunning) {
    if (isRunning) {
      noteKey();
    } else {
      atBegin = null;
    }
  }

  @Override
  public void beforeJdbc(DataSource used) {
    if (used != managed || wrapper != managed.pool()) {
      return;
    }
    Choice ofMethod = atBegin;
    check();
    if (transaction.isSharedByMethods()) {
      checkSharedConnection(ofMethod);
    }
  }

  /** A wrapper behind the managed DataSource is asked only once for all methods. */
  private void checkSharedConnection(Choice ofMethod) {
    var connected = transaction.branches().wrapperSettings();
    if (!transaction.branches().isConnected(managed)) {
      Choice first = ofMethod == null ? choose() : ofMethod;
      connected.remove(managed);
      if (first != null && !first.settings.isEmpty()) {
        connected.put(managed, first.settings);
      }
    } else if (ofMethod != null
        && !ofMethod.settings.equals(connected.get(managed))
        && ofMethod.equals(choose())) {
      throw transaction.fail(
          new IllegalTransactionStateException(
              "`"
                  + wrapper.getClass().getName()
                  + "` has a second key in a block or a called service, which has one connection "
                  + "for it: keep one key there, or use REQUIRES_NEW to commit alone"));
    }
  }

  void check() {
    Choice expected = atBegin;
    atBegin = null;
    Choice current = expected == null ? null : choose();
    // A value that is new each time, such as a random id, is no key.
    if (current != null && !current.equals(expected) && current.equals(choose())) {
      throw transaction.fail(
          new IllegalTransactionStateException(
              "The key of `"
                  + wrapper.getClass().getName()
                  + "` has changed since the transaction began: set it before the method, or put a "
                  + "LazyConnectionDataSourceProxy in front to choose at the first statement"));
    }
  }

  private Choice choose() {
    if (DryRun.current() != null || managed.lateWrappers().contains(wrapper)) {
      return null;
    }
    var settings = new ConnectionSettings(managed.tenantVariables());
    try (var run = new DryRun()) {
      managed.borrow(
          () -> {
            settings.record(wrapper).close();
            return null;
          });
      if (!run.hasUsedDatabase()) {
        // A reader may take any replica.
        return new Choice(
            transaction.branches().refusesWrites() ? Set.of() : Set.copyOf(run.pools()),
            settings.calls());
      } else if (managed.lateWrappers().add(wrapper)) {
        warn(wrapper);
      }
      return null;
    } catch (SQLException | RuntimeException e) {
      // The method may not use this database. If it does, the wrapper raises when it connects.
      return null;
    }
  }

  @Override
  public void release() {}
}
