package dev.handfast.spring;

import dev.handfast.internal.Framework;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/** Shows the client the transactions of Handfast's manager. */
record OwnManager(HandfastTransactionManager manager) implements Framework {
  @Override
  public boolean isInTransaction() {
    return manager.isInWritingMethod();
  }

  @Override
  public String starter() {
    return "transactions.current()";
  }

  @Override
  public Runnable suspend() {
    TransactionStatus none =
        manager.getTransaction(
            new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_NOT_SUPPORTED));
    return () -> manager.commit(none);
  }
}
