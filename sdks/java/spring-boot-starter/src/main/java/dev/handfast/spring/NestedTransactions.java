package dev.handfast.spring;

import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.SavepointManager;
import org.springframework.transaction.TransactionSystemException;

/** Runs NESTED on savepoints, and rolls everything back if a savepoint cannot undo the work. */
record NestedTransactions(ManagedTransaction transaction) implements SavepointManager {
  private record Mark(Savepoints.Level level, long entityStatements) {}

  private Savepoints savepoints() {
    return transaction.branches().savepoints();
  }

  @Override
  public Object createSavepoint() {
    if (transaction.isRollbackOnly()) {
      throw new CannotCreateTransactionException("The transaction is marked as rollback-only");
    }
    // Otherwise a flush after the savepoint would send earlier changes, and its rollback lose them.
    transaction.flush();
    try {
      return new Mark(savepoints().create(transaction.branches().connections()), statementCount());
    } catch (SQLException e) {
      throw transaction.fail(new CannotCreateTransactionException("No savepoint was made", e));
    }
  }

  @Override
  public void rollbackToSavepoint(Object savepoint) {
    Mark mark = (Mark) savepoint;
    if (statementCount() != mark.entityStatements
        || transaction.resources().stream().anyMatch(ThreadResource::hasChanges)) {
      refuse("has used JPA, whose entities no savepoint restores: use JDBC there, or REQUIRES_NEW");
    } else if (transaction.branches().mayHaveBranches() && !mark.level.holdsBranches()) {
      refuse("may have added a branch before any database had joined: use a database first");
    }
    try {
      savepoints().rollBackTo(mark.level);
    } catch (SQLException e) {
      throw transaction.fail(new TransactionSystemException("A savepoint has not rolled back", e));
    }
    transaction.resetRollbackOnly();
  }

  @Override
  public void releaseSavepoint(Object savepoint) {
    try {
      savepoints().release(((Mark) savepoint).level);
    } catch (SQLFeatureNotSupportedException e) {
      // The savepoint then ends with the transaction.
    } catch (SQLException e) {
      throw transaction.fail(new TransactionSystemException("A savepoint was not released", e));
    }
  }

  private void refuse(String reason) {
    transaction.fail(
        new IllegalTransactionStateException(
            "A NESTED transaction cannot roll back alone, because it " + reason));
  }

  private long statementCount() {
    return transaction.resources().stream().mapToLong(ThreadResource::statementCount).sum();
  }
}
