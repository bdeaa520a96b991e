package dev.handfast.spring;

import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Marks a transaction whose commit has begun. In an {@code afterCommit} callback, Spring's managers
 * still show it as active, but nobody would commit a statement.
 */
final class CommitMarker implements TransactionExecutionListener {
  private static final TransactionSynchronization MARK = new TransactionSynchronization() {};

  /** The thread must have active synchronization. */
  static boolean isSet() {
    return TransactionSynchronizationManager.getSynchronizations().contains(MARK);
  }

  @Override
  public void beforeCommit(TransactionExecution transaction) {
    if (transaction.isNewTransaction()
        && TransactionSynchronizationManager.isSynchronizationActive()) {
      TransactionSynchronizationManager.registerSynchronization(MARK);
    }
  }
}
