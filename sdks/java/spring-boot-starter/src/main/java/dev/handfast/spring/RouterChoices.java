package dev.handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * The targets of the routers in one transaction. Spring's own managers connect at a method's begin,
 * so a later change of the key has no effect. Here, only the choice is made then.
 */
final class RouterChoices {
  private final ManagedTransaction transaction;
  private final Map<ManagedDataSource, DataSource> chosen = new HashMap<>();
  private final Map<ManagedDataSource, Object> dynamicTargetsAtBegin = new HashMap<>();
  private boolean isInMethod;
  private boolean isCommitting;

  RouterChoices(ManagedTransaction transaction) {
    this.transaction = transaction;
  }

  void beginMethod(List<ManagedDataSource> sources) {
    isInMethod = true;
    for (ManagedDataSource source : sources) {
      dynamicTargetsAtBegin.put(source, source.dynamicTarget());
      if (source.router() != null && !source.router().isLazy()) {
        chosen.put(source, source.router().choose());
      }
    }
  }

  void endMethod() {
    isInMethod = false;
    chosen.clear();
    dynamicTargetsAtBegin.clear();
  }

  /** The last flush of a block comes after its code has cleared the key. */
  void beginCommit() {
    isCommitting = true;
  }

  Connection connection(ManagedDataSource source, Supplier<Duration> timeLeft) throws SQLException {
    Branches branches = transaction.branches();
    Router router = source.router();
    DataSource target = router == null ? null : target(source);
    if (target == null) {
      Connection connection = branches.connection(source, source::pool, timeLeft);
      checkDynamicTarget(source, connection);
      return connection;
    }
    Connection connection =
        branches.connection(
            source, () -> router.poolFor(target, branches.refusesWrites()), timeLeft);
    Object connected = branches.noteTarget(connection, target);
    if (connected != target && !isPrimaryOfReader(router, connected)) {
      throw new IllegalTransactionStateException(
          "The router `"
              + source.beanName()
              + "` has chosen a second target in a block, a handler or a called service, which has "
              + "one connection for it: keep one key there, or use REQUIRES_NEW to commit alone");
    }
    return connection;
  }

  /**
   * A statement may go to the target that its {@code @DS} names, or to that of its method's begin,
   * where Spring's own managers would send it.
   */
  private void checkDynamicTarget(ManagedDataSource source, Connection connection) {
    Object target = source.dynamicTarget();
    if (target == null || isBlockFlush()) {
      return;
    }
    Object connected = transaction.branches().noteTarget(connection, target);
    if (connected != target && connected != dynamicTargetsAtBegin.get(source)) {
      throw new IllegalTransactionStateException(
          "The DynamicRoutingDataSource `"
              + source.beanName()
              + "` has chosen a second target, but the transaction has one connection for it: use "
              + "one @DS for the whole method, block or called request, or REQUIRES_NEW to commit "
              + "alone, or give each database its own bean in `handfast.resources`");
    }
  }

  private boolean isBlockFlush() {
    return isCommitting && !isInMethod;
  }

  private DataSource target(ManagedDataSource source) {
    DataSource target = chosen.get(source);
    if (target == null && transaction.isSharedByMethods() && !isBlockFlush()) {
      target = source.router().choose();
      if (isInMethod) {
        chosen.put(source, target);
      }
    }
    return target;
  }

  /** A read-only method may do without its replica, and so sees the writes of earlier methods. */
  private static boolean isPrimaryOfReader(Router router, Object connected) {
    if (!TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
      return false;
    }
    TransactionSynchronizationManager.setCurrentTransactionReadOnly(false);
    try {
      return router.choose() == connected;
    } finally {
      TransactionSynchronizationManager.setCurrentTransactionReadOnly(true);
    }
  }
}
