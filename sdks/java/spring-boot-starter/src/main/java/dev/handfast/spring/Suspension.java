package dev.handfast.spring;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Sets a thread's transaction aside, whichever of Spring's managers has begun it. It is a manager
 * itself only to reach Spring's protected {@code suspend} and {@code resume}.
 */
@SuppressWarnings("serial") // Spring's base class is Serializable; this one is never serialized.
final class Suspension extends DataSourceTransactionManager {
  private static final Suspension INSTANCE = new Suspension();

  private Suspension() {}

  /** Suspends the callbacks, and unbinds these resources. The result restores both. */
  static Runnable of(List<?> keys) {
    var callbacks = INSTANCE.suspend(null);
    Map<Object, Object> holders = new HashMap<>();
    for (Object key : keys) {
      if (TransactionSynchronizationManager.unbindResourceIfPossible(key)
          instanceof Object holder) {
        holders.put(key, holder);
      }
    }
    return () -> {
      holders.forEach(TransactionSynchronizationManager::bindResource);
      INSTANCE.resume(null, callbacks);
    };
  }
}
