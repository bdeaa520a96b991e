package dev.handfast;

import java.lang.System.Logger.Level;
import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;

/** Warns, once for each saga, of a start that would survive the rollback around it. */
final class StartWarning {
  private static final System.Logger LOG = System.getLogger("dev.handfast");

  // Another thread may end a transaction, so nothing is removed then, and the references are weak.
  private static final ThreadLocal<List<WeakReference<Transaction>>> BEGUN =
      ThreadLocal.withInitial(ArrayList::new);

  private final Set<String> warnedSagas = ConcurrentHashMap.newKeySet();

  /** Whether the thread has a framework's transaction, which the client may not know yet. */
  volatile BooleanSupplier isInFrameworkTransaction = () -> false;

  /** The expression through which a start joins the framework's transaction. */
  volatile String frameworkAlternative;

  static void noteBegin(Transaction transaction) {
    openOnThisThread().add(new WeakReference<>(transaction));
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

  void noteStart(String saga) {
    boolean isInFramework = isInFrameworkTransaction.getAsBoolean();
    if ((isInFramework || !openOnThisThread().isEmpty()) && warnedSagas.add(saga)) {
      String message =
          "saga `%s` is started inside a transaction, and runs even if that rolls back: to start"
              + " it with the commit, use `%2$s.startSaga(run)` or `saga.start(%2$s, gid, input)`";
      LOG.log(Level.WARNING, message.formatted(saga, isInFramework ? frameworkAlternative : "tx"));
    }
  }
}
