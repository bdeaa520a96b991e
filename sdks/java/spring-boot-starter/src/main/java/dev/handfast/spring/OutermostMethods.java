package dev.handfast.spring;

import java.util.List;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Spring ignores the options of a method that takes part in a transaction. But in a block or a
 * handler, the first such method looks like the outermost one. So this makes its options hold, and
 * refuses what cannot end as it would in a transaction of its own.
 */
final class OutermostMethods {
  private final ManagedTransaction transaction;
  private final List<ThreadResource> resources;
  private boolean isOver;
  private TransactionDefinition running;
  private TransactionDefinition rolledBack;

  OutermostMethods(ManagedTransaction transaction) {
    this.transaction = transaction;
    this.resources = transaction.resources();
  }

  boolean isRunning() {
    return running != null;
  }

  /** Returns whether the method is an outermost one, which must then commit or roll back here. */
  boolean begin(TransactionDefinition method, int timeoutSeconds, List<ManagedDataSource> sources) {
    boolean needsNoTransaction =
        method.getPropagationBehavior() == TransactionDefinition.PROPAGATION_SUPPORTS
            && !method.isReadOnly();
    // The method of an entity listener belongs to the flush that calls it.
    if (isOver
        || running != null
        || needsNoTransaction
        || resources.stream().anyMatch(ThreadResource::isBusy)) {
      return false;
    }
    running = method;
    try {
      MyBatisSessions.flushAndClear();
      transaction.routers().beginMethod(sources);
      if (method.isReadOnly()) {
        beginReading();
      }
      resources.forEach(resource -> resource.noteMethod(true));
      resources.forEach(ThreadResource::checkLentConnection);
    } catch (RuntimeException | Error e) {
      transaction.fail(e);
      rollBack();
      throw e;
    }
    transaction.limit(timeoutSeconds);
    return true;
  }

  private void beginReading() {
    flush();
    holdChanges(true);
    transaction.branches().refuseWrites(writeRefusal(running));
    TransactionSynchronizationManager.setCurrentTransactionReadOnly(true);
  }

  /** Does all that a commit would do before it asks the database. */
  void commit() {
    try {
      transaction.checkTimeout();
      MyBatisSessions.flushAndClear();
      if (!running.isReadOnly()) {
        flush();
        transaction.checkTimeout();
      } else if (hasChanges()) {
        // The entity stays managed, so a later flush would save it.
        throw new IllegalTransactionStateException(
            readOnlyRefusal(running, "has changed an entity"));
      }
    } catch (RuntimeException | Error e) {
      transaction.fail(e);
      rollBack();
      throw e;
    }
    leave();
  }

  void rollBack() {
    if (running != null) {
      rolledBack = rolledBack == null ? running : rolledBack;
      transaction.setRollbackOnly();
      leave();
    }
  }

  private void leave() {
    running = null;
    transaction.routers().endMethod();
    resources.forEach(resource -> resource.noteMethod(false));
    transaction.limit(TransactionDefinition.TIMEOUT_DEFAULT);
    transaction.branches().refuseWrites(null);
    TransactionSynchronizationManager.setCurrentTransactionReadOnly(false);
    holdChanges(false);
  }

  /** Is called when the work has returned. Callbacks before the commit may still write. */
  void finish() {
    rollBack();
    isOver = true;
    if (rolledBack != null) {
      throw rollbackRefusal(rolledBack, transaction.failure());
    }
  }

  static UnexpectedRollbackException rollbackRefusal(
      TransactionDefinition method, Throwable cause) {
    return new UnexpectedRollbackException(
        nameOf(method)
            + " has rolled back, and the code around it has gone on. In a called service, a "
            + "block or a handler, a method cannot roll back alone, so nothing commits: "
            + "let its exception pass, or use `noRollbackFor` or REQUIRES_NEW",
        cause);
  }

  static String writeRefusal(TransactionDefinition method) {
    return readOnlyRefusal(method, "sends a statement that may write");
  }

  private static String readOnlyRefusal(TransactionDefinition method, String deed) {
    return nameOf(method) + " is read-only, but " + deed + ": remove `readOnly`, or the change";
  }

  private static String nameOf(TransactionDefinition method) {
    return method.getName() == null ? "A transactional method" : "`" + method.getName() + "`";
  }

  private void flush() {
    if (!transaction.isRollbackOnly()) {
      transaction.flush();
      resources.forEach(ThreadResource::forgetChanges);
    }
  }

  private boolean hasChanges() {
    return !transaction.isRollbackOnly() && resources.stream().anyMatch(ThreadResource::hasChanges);
  }

  private void holdChanges(boolean holds) {
    resources.forEach(resource -> resource.holdChanges(holds));
  }
}
