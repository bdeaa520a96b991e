package dev.handfast.spring;

import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.jdbc.Guard;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.Callable;
import org.springframework.jdbc.support.SQLExceptionSubclassTranslator;
import org.springframework.transaction.UnexpectedRollbackException;

/**
 * A connection whose transaction the node has no part in.
 *
 * @param guard null if its statements go to the driver unseen
 * @param commitAction returns only after a commit
 */
record LocalConnection(
    Connection handle, Guard guard, Callable<?> commitAction, Runnable rollBackAction) {
  /** Ends the transaction in every case. */
  void commit() {
    try {
      commitAction.call();
    } catch (Exception e) {
      rollBack();
      if (e instanceof UnknownOutcomeException) {
        throw new UnknownTransactionOutcomeException(null, e);
      }
      RuntimeException translated = e instanceof SQLException refusal ? translate(refusal) : null;
      throw translated != null ? translated : new UnexpectedRollbackException(e.getMessage(), e);
    }
  }

  /** Returns the exception of Spring's own managers for a refused commit, or null. */
  static RuntimeException translate(SQLException refusal) {
    return new SQLExceptionSubclassTranslator().translate("commit", null, refusal);
  }

  void rollBack() {
    rollBackAction.run();
  }
}
