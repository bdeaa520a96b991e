package dev.handfast.spring;

import dev.handfast.Handfast;
import dev.handfast.WithCommit;
import dev.handfast.internal.Internals;
import java.util.Objects;
import javax.sql.DataSource;
import org.jspecify.annotations.NullMarked;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Joins the transactions of Spring's own managers, for an application with several databases. */
@NullMarked
public final class SpringTransactions {
  private SpringTransactions() {}

  /**
   * Returns what the starter's bean {@link WithCommit} is for the primary DataSource. It is safe
   * for concurrent use: each call writes in the thread's transaction on this DataSource, after a
   * flush of JPA. Without such a transaction, a call throws {@code
   * IllegalTransactionStateException}. A failed statement gives a {@code DataAccessException}.
   */
  public static WithCommit withCommit(Handfast client, DataSource source) {
    Objects.requireNonNull(source, "source");
    return Internals.get().withCommit(client, new SpringOutboxConnection(() -> source));
  }

  static boolean isInOpenTransaction() {
    return TransactionSynchronizationManager.isActualTransactionActive()
        && TransactionSynchronizationManager.isSynchronizationActive()
        && !TransactionMarker.hasCommitted();
  }
}
