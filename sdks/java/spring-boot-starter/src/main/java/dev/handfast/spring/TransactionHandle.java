package dev.handfast.spring;

import dev.handfast.spring.HandfastTransactionManager.Scope;
import java.util.function.Consumer;
import org.springframework.transaction.SavepointManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.SmartTransactionObject;

/**
 * What Spring keeps of a transaction for one method.
 *
 * <p>Spring sees no transaction in a called service's request. Inside a SUPPORTS method it would
 * then neither suspend anything for NOT_SUPPORTED, nor tell when that method ends. So there the
 * handle is a stand-in: Spring takes the request for a running transaction, and a method that needs
 * one of its own gets it behind the stand-in.
 */
final class TransactionHandle implements SmartTransactionObject, SavepointManager {
  Scope scope;
  boolean isOutermostMethod;
  boolean isStandIn;

  /** The transaction behind a stand-in, or null. */
  private TransactionStatus own;

  private Runnable resume;

  TransactionHandle(Scope scope, boolean isStandIn) {
    this.scope = scope;
    this.isStandIn = isStandIn;
  }

  /** The last argument puts back what was suspended for that transaction. */
  void standInFor(TransactionStatus own, Scope ownScope, Runnable resume) {
    this.own = own;
    this.scope = ownScope;
    this.resume = resume;
  }

  /** Ends the transaction behind a stand-in, unless there is none or it has ended. */
  void endOwn(Consumer<TransactionStatus> end) {
    if (own != null && !own.isCompleted()) {
      try {
        end.accept(own);
      } finally {
        resume.run();
      }
    }
  }

  /** A stand-in must reach the commit behind it, which raises as Spring's outermost one does. */
  @Override
  public boolean isRollbackOnly() {
    return scope != null && !isStandIn && scope.transaction().isRollbackOnly();
  }

  @Override
  public void flush() {
    if (scope != null) {
      scope.transaction().flush();
    }
  }

  @Override
  public Object createSavepoint() {
    return new NestedTransactions(scope.transaction()).createSavepoint();
  }

  @Override
  public void rollbackToSavepoint(Object savepoint) {
    new NestedTransactions(scope.transaction()).rollbackToSavepoint(savepoint);
  }

  @Override
  public void releaseSavepoint(Object savepoint) {
    new NestedTransactions(scope.transaction()).releaseSavepoint(savepoint);
  }
}
