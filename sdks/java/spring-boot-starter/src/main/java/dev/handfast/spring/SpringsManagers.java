package dev.handfast.spring;

import static org.springframework.transaction.support.TransactionSynchronizationManager.getCurrentTransactionName;
import static org.springframework.transaction.support.TransactionSynchronizationManager.getResourceMap;
import static org.springframework.transaction.support.TransactionSynchronizationManager.isCurrentTransactionReadOnly;

import dev.handfast.internal.Framework;
import java.util.List;

/** Shows the client the transactions of Spring's own managers. */
final class SpringsManagers implements Framework {
  @Override
  public boolean isInTransaction() {
    return SpringTransactions.isInOpenTransaction()
        && !isCurrentTransactionReadOnly()
        && !PlainPool.TRANSACTION_NAME.equals(getCurrentTransactionName());
  }

  @Override
  public String starter() {
    return "withCommit";
  }

  @Override
  public Runnable suspend() {
    return Suspension.of(List.copyOf(getResourceMap().keySet()));
  }
}
