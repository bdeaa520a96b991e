package dev.handfast.spring;

import dev.handfast.spring.HandfastTransactionManager.Origin;
import dev.handfast.spring.HandfastTransactionManager.Scope;
import java.lang.reflect.Method;
import java.util.function.Supplier;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.annotation.RestrictedTransactionalEventListenerFactory;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalApplicationListenerMethodAdapter;
import org.springframework.transaction.support.ResourceHolderSynchronization;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/**
 * A called service responds before the outcome is known. This refuses the callbacks that wait for
 * one there, since they would silently never run.
 */
final class OutcomeCallbacks {
  private OutcomeCallbacks() {}

  private static RuntimeException refusal(String callback) {
    return new IllegalTransactionStateException(
        callback + " cannot run: a called service does not learn the outcome. Add a delivery");
  }

  /** Refuses a synchronization that acts after the commit, as that of a transacted sender does. */
  static final class SynchronizationCheck implements CompletionListener {
    @Override
    public void beforeCommit() {
      for (var synchronization : TransactionSynchronizationManager.getSynchronizations()) {
        Class<?> type = synchronization.getClass();
        boolean commitsResource =
            synchronization instanceof ResourceHolderSynchronization
                && (overrides(type, "processResourceAfterCommit")
                    || overrides(type, "afterCompletion"));
        if (commitsResource || overrides(type, "afterCommit")) {
          throw refusal("The work of " + type.getName() + " after the commit");
        }
      }
    }

    private static boolean overrides(Class<?> type, String name) {
      Class<?> owner =
          ReflectionUtils.findMethod(type, name, (Class<?>[]) null).getDeclaringClass();
      return owner != TransactionSynchronization.class
          && owner != ResourceHolderSynchronization.class;
    }

    @Override
    public void afterCompletion(boolean committed) {}
  }

  /** Makes the {@code @TransactionalEventListener}s, which refuse when the event is published. */
  static final class ListenerFactory extends RestrictedTransactionalEventListenerFactory {
    private final Supplier<HandfastTransactionManager> manager;

    ListenerFactory(Supplier<HandfastTransactionManager> manager) {
      this.manager = manager;
      setOrder(getOrder() - 1);
    }

    @Override
    public ApplicationListener<?> createApplicationListener(
        String beanName, Class<?> type, Method method) {
      // Spring checks the method's annotations here.
      super.createApplicationListener(beanName, type, method);
      return new TransactionalApplicationListenerMethodAdapter(beanName, type, method) {
        @Override
        public void onApplicationEvent(ApplicationEvent event) {
          ManagedTransaction transaction = manager.get().active();
          Scope scope = manager.get().scope();
          TransactionPhase phase = getTransactionPhase();
          boolean isOutsideMethods = transaction != null && scope.origin() == Origin.CALLER;
          if (transaction == null
              || scope.service() == null
              || (isOutsideMethods && isDefaultExecution())
              || phase == TransactionPhase.AFTER_COMPLETION) {
            super.onApplicationEvent(event);
          } else if (phase != TransactionPhase.BEFORE_COMMIT) {
            throw transaction.fail(refusal("The " + phase + " listener " + getListenerId()));
          } else if (isOutsideMethods) {
            scope.service().beforeCommit().add(() -> super.onApplicationEvent(event));
          } else {
            super.onApplicationEvent(event);
          }
        }
      };
    }
  }
}
