package dev.handfast.spring;

import dev.handfast.spring.HandfastTransactionManager.Origin;
import dev.handfast.spring.HandfastTransactionManager.Scope;
import org.hibernate.SessionEventListener;

/**
 * Keeps a session's statements in its transaction while that is suspended, as for a lazy load in a
 * REQUIRES_NEW method. The DataSource would give it the connection of the inner method.
 */
@SuppressWarnings("serial") // Hibernate's listeners are Serializable, but are never serialized.
final class SuspendedSession implements SessionEventListener {
  private final HandfastTransactionManager manager;
  private final ManagedTransaction transaction;
  private final Thread thread = Thread.currentThread();
  private boolean isSuspended;

  /** How many calls have started since the transaction was put on the thread, and not ended. */
  private int depth;

  private Scope displaced;

  SuspendedSession(HandfastTransactionManager manager, ManagedTransaction transaction) {
    this.manager = manager;
    this.transaction = transaction;
  }

  void setSuspended(boolean isSuspended) {
    this.isSuspended = isSuspended;
  }

  private void enter() {
    if (Thread.currentThread() != thread) {
      return;
    } else if (depth > 0) {
      depth++;
    } else if (isSuspended && transaction.outcome() == null && !manager.isChosenByHibernate()) {
      displaced = manager.swap(new Scope(transaction, Origin.HIBERNATE, null, null));
      depth = 1;
    }
  }

  private void leave() {
    if (Thread.currentThread() == thread && depth > 0 && --depth == 0) {
      manager.swap(displaced);
    }
  }

  @Override
  public void jdbcConnectionAcquisitionStart() {
    enter();
  }

  @Override
  public void jdbcConnectionAcquisitionEnd() {
    leave();
  }

  /** A lazy proxy connects only for its first statement. */
  @Override
  public void jdbcPrepareStatementStart() {
    enter();
  }

  @Override
  public void jdbcPrepareStatementEnd() {
    leave();
  }
}
