package dev.handfast.spring;

import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Runs an action after all callbacks that a method registers for its end. */
final class LastCallback implements TransactionSynchronization {
  private final Runnable action;
  private final boolean isLast;

  private LastCallback(Runnable action, boolean isLast) {
    this.action = action;
    this.isLast = isLast;
  }

  static void register(Runnable action) {
    TransactionSynchronizationManager.registerSynchronization(new LastCallback(action, false));
  }

  /** Callbacks without an order run as they were registered, and the method is over now. */
  @Override
  public void beforeCompletion() {
    TransactionSynchronizationManager.registerSynchronization(new LastCallback(action, true));
  }

  @Override
  public void afterCompletion(int status) {
    if (isLast) {
      action.run();
    }
  }
}
