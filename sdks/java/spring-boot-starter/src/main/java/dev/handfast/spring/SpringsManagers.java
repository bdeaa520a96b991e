package dev.handfast.spring;

import dev.handfast.internal.Framework;
import java.sql.Connection;
import java.util.List;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Shows the client the transactions of Spring's own managers. */
final class SpringsManagers implements Framework {
  @Override
  public boolean isInTransaction() {
    String name = TransactionSynchronizationManager.getCurrentTransactionName();
    return SpringTransactions.isInOpenTransaction()
        && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()
        && !PlainPool.TRANSACTION_NAME.equals(name);
  }

  @Override
  public String starter() {
    return "withCommit";
  }

  @Override
  public void checkNotEnded(Connection connection) {
    SpringOutboxConnection.checkNotEnded(connection);
  }

  @Override
  public Runnable suspend() {
    return Suspension.of(List.copyOf(TransactionSynchronizationManager.getResourceMap().keySet()));
  }
}
