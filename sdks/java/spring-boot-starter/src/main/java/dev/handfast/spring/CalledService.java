package dev.handfast.spring;

import dev.handfast.JoinedTransaction;
import dev.handfast.internal.jdbc.Guard;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.UnexpectedRollbackException;

/**
 * The request of a called service. Spring sees no transaction in it, so each outermost method has
 * its own persistence context, caches and callbacks. Only the sessions last for the whole request.
 */
final class CalledService {
  private final ManagedTransaction request;
  private final List<Runnable> beforeCommit = new ArrayList<>();

  /** The request's failure, if that says only that the application has rolled a method back. */
  private Throwable plainRollback;

  CalledService(JoinedTransaction joined) {
    request = new ManagedTransaction(Branches.in(joined), TransactionDefinition.TIMEOUT_DEFAULT);
    request.add(
        new ThreadResource() {
          /** The thread is back from a method, which may have committed without the caller. */
          @Override
          public void bind() {
            request.branches().noteMethod(false);
          }

          @Override
          public void release() {}
        });
  }

  /** The owner of the sessions, which also takes the statements outside of methods. */
  ManagedTransaction request() {
    return request;
  }

  /** The listeners for events that were published outside of methods. They run at the end. */
  List<Runnable> beforeCommit() {
    return beforeCommit;
  }

  ManagedTransaction beginMethod(TransactionDefinition definition, int isolation, int timeout) {
    var method =
        new ManagedTransaction(
            request.branches().forMethod(definition.isReadOnly(), isolation), timeout);
    if (isolation != Branches.POOL_ISOLATION) {
      method.requireIsolation(isolation);
    }
    method.branches().noteMethod(true);
    if (definition.isReadOnly()) {
      method.branches().refuseWrites(OutermostMethods.writeRefusal(definition));
    }
    method.whenEnded(() -> endMethod(definition, method));
    return method;
  }

  /**
   * Lets the caller commit without a failed request that has only read. The node cannot take a
   * session back, so each is rolled back, which frees its locks, and is then prepared empty.
   *
   * @return false if the request has no session, or has done more than read
   */
  boolean prepareEmpty() throws SQLException {
    Branches branches = request.branches();
    if (!branches.hasSessions()
        || branches.mayHaveBranches()
        || request.failure() != plainRollback) {
      return false;
    }
    List<Guard> guards = branches.connections().stream().map(Guard::of).toList();
    for (Guard guard : guards) {
      if (!guard.hasOnlyRead() || !guard.canBeginAgain(null)) {
        return false;
      }
    }
    request.resources().forEach(ThreadResource::releaseConnection);
    for (Guard guard : guards) {
      guard.beginAgain();
    }
    branches.commit();
    return true;
  }

  private void endMethod(TransactionDefinition definition, ManagedTransaction method) {
    request.branches().refuseWrites(null);
    request.branches().noteMethod(false);
    if (method.outcome() == Outcome.ROLLED_BACK && !definition.isReadOnly()) {
      UnexpectedRollbackException refusal =
          OutermostMethods.rollbackRefusal(definition, method.failure());
      if (request.failure() == null && method.failure() == null) {
        plainRollback = refusal;
      }
      request.fail(refusal);
    }
  }
}
