package dev.handfast;

import dev.handfast.internal.Framework;
import dev.handfast.internal.Parent;
import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.List;

/** Knows the thread's open transactions, and refuses a start that would survive their rollback. */
final class ThreadTransactions {
  // Another thread may end a transaction, so nothing is removed then, and the references are weak.
  private static final ThreadLocal<List<WeakReference<Transaction>>> BEGUN =
      ThreadLocal.withInitial(ArrayList::new);

  /** It is null without one. */
  volatile Framework framework;

  static void noteBegin(Transaction transaction) {
    openOnThisThread().add(new WeakReference<>(transaction));
  }

  /** For a framework's transaction, of which only the framework knows when it is suspended. */
  static void forget(Transaction transaction) {
    BEGUN.get().removeIf(reference -> reference.refersTo(transaction));
  }

  private static List<WeakReference<Transaction>> openOnThisThread() {
    List<WeakReference<Transaction>> begun = BEGUN.get();
    begun.removeIf(
        reference -> {
          Transaction transaction = reference.get();
          return transaction == null || transaction.isOver;
        });
    return begun;
  }

  void checkStart(String saga) {
    if (!openOnThisThread().isEmpty()) {
      throw refusal(saga, "`tx.startSaga(run)`, `saga.start(tx, gid, input)` or `withCommit`");
    }
    // A step is repeated after a rollback, and then finds the run that it has started.
    if (framework != null && Parent.gid() == null && framework.isInTransaction()) {
      String cure = "`%1$s.startSaga(run)` or `saga.start(%1$s, gid, input)`";
      throw refusal(saga, cure.formatted(framework.starter()));
    }
  }

  private static IllegalStateException refusal(String saga, String cure) {
    String message =
        "saga `%s` is started inside a transaction, and would run even if that rolls back: to start"
            + " it with the commit, use %s; to start it now, use `hf.outsideTransaction`";
    return new IllegalStateException(message.formatted(saga, cure));
  }

  <T, E extends Exception> T outside(OutsideWork.WithValue<T, E> work) throws E {
    Runnable resume = framework == null ? () -> {} : framework.suspend();
    List<WeakReference<Transaction>> begun = BEGUN.get();
    BEGUN.remove();
    try {
      return work.run();
    } finally {
      begun.addAll(openOnThisThread());
      BEGUN.set(begun);
      resume.run();
    }
  }
}
