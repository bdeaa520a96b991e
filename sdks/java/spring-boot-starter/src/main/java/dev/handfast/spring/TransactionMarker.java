package dev.handfast.spring;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Set;
import java.util.function.Predicate;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Tells an open transaction of Spring's managers from one that has ended.
 *
 * <p>In the callbacks after a commit or rollback, Spring still shows the transaction as active, and
 * lets a method take part in it. The database cannot tell either, because with autocommit off a
 * statement begins a new transaction. So in those callbacks, a transaction counts as open only if
 * its marker proves that.
 */
final class TransactionMarker implements TransactionSynchronization, PriorityOrdered {
  private static final StackWalker STACK =
      StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE);
  private static final Set<String> CALLBACK_INVOKERS =
      Set.of("invokeAfterCommit", "invokeAfterCompletion");

  // The transaction's ConnectionHolder, or null if its manager has no DataSource.
  private final Object holder;
  private boolean hasCommitted;

  private TransactionMarker(Object holder) {
    this.holder = holder;
  }

  /** Spring Boot gives its listeners only to the managers that it makes itself. */
  static final class Installer implements BeanPostProcessor {
    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
      if (bean instanceof PlatformTransactionManager
          && bean instanceof ConfigurableTransactionManager manager
          && !(bean instanceof HandfastTransactionManager)) {
        install(manager);
      }
      return bean;
    }
  }

  /** Gives each new transaction of the manager a marker. */
  static void install(ConfigurableTransactionManager manager) {
    // The managers for JDBC, JPA and Hibernate all have this method, but no common type for it.
    Method getDataSource = ReflectionUtils.findMethod(manager.getClass(), "getDataSource");
    if (getDataSource != null) {
      ReflectionUtils.makeAccessible(getDataSource);
    }
    var listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
    listeners.addFirst(
        new TransactionExecutionListener() {
          @Override
          public void afterBegin(TransactionExecution transaction, Throwable failure) {
            if (failure == null && transaction.isNewTransaction()) {
              mark(
                  getDataSource == null
                      ? null
                      : ReflectionUtils.invokeMethod(getDataSource, manager));
            }
          }
        });
    manager.setTransactionExecutionListeners(listeners);
  }

  private static void mark(Object source) {
    if (TransactionSynchronizationManager.isSynchronizationActive()) {
      Object holder = source == null ? null : TransactionSynchronizationManager.getResource(source);
      TransactionSynchronizationManager.registerSynchronization(new TransactionMarker(holder));
    }
  }

  /** Whether the thread's transaction is known to have committed. */
  static boolean hasCommitted() {
    return hasMarker(marker -> marker.hasCommitted);
  }

  /** Whether the transaction of a bound holder is open for certain. */
  static boolean isOpen(Object holder) {
    // Spring removes all markers before it calls `afterCompletion`.
    return hasMarker(marker -> marker.holder == holder && !marker.hasCommitted)
        || !isInCallbackAfterEnd();
  }

  private static boolean hasMarker(Predicate<TransactionMarker> matches) {
    return TransactionSynchronizationManager.isSynchronizationActive()
        && TransactionSynchronizationManager.getSynchronizations().stream()
            .anyMatch(one -> one instanceof TransactionMarker marker && matches.test(marker));
  }

  /** Only the stack shows this for a manager that is no bean, and so has no markers. */
  private static boolean isInCallbackAfterEnd() {
    return STACK.walk(
        frames ->
            frames.anyMatch(
                frame ->
                    frame.getDeclaringClass() == TransactionSynchronizationUtils.class
                        && CALLBACK_INVOKERS.contains(frame.getMethodName())));
  }

  /** It must learn of the commit before the application's callbacks do. */
  @Override
  public int getOrder() {
    return HIGHEST_PRECEDENCE;
  }

  @Override
  public void afterCommit() {
    hasCommitted = true;
  }
}
