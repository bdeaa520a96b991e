package dev.handfast.spring;

import dev.handfast.AbortedException;
import dev.handfast.Transaction;
import dev.handfast.internal.jdbc.SqlErrors;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.locks.ReentrantLock;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionException;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.ResourceHolderSupport;

/** One transaction of one thread: its deadline, its flushes, and the order of its end. */
final class ManagedTransaction {
  private static final Log LOG = LogFactory.getLog(ManagedTransaction.class);
  private static final int FLUSH_ROUNDS_MAX = 20;

  private final Branches branches;
  private final List<ResourceHolderSupport> holders = new ArrayList<>();
  private final List<ThreadResource> resources = new ArrayList<>();
  private final List<CompletionListener> listeners = new ArrayList<>();
  private final List<Runnable> endActions = new ArrayList<>();
  private final RouterChoices routers = new RouterChoices(this);
  private final Thread thread = Thread.currentThread();
  // A lazy load on another thread must not add a connection that nobody would end.
  private final ReentrantLock connecting = new ReentrantLock();
  private final long createdNanos = System.nanoTime();
  private int timeoutSeconds;
  private long beganNanos = createdNanos;
  private long connectionRequests;
  private OutermostMethods methods;
  private boolean isRollbackOnly;
  private Throwable failure;
  private AbortedException aborted;
  private TransactionTimedOutException timedOut;
  private RuntimeException failedFlush;
  private boolean isUnbound;
  private boolean isEnding;
  private volatile Outcome outcome;

  ManagedTransaction(Branches branches, int timeoutSeconds) {
    this.branches = branches;
    this.timeoutSeconds = timeoutSeconds;
  }

  Branches branches() {
    return branches;
  }

  List<ThreadResource> resources() {
    return resources;
  }

  /** Returns null unless this is the transaction of a block or a handler. */
  OutermostMethods methods() {
    return methods;
  }

  void watchMethods() {
    methods = new OutermostMethods(this);
  }

  /** Returns the first failure, or null. */
  Throwable failure() {
    return failure;
  }

  /** Returns null until the transaction has ended. */
  Outcome outcome() {
    return outcome;
  }

  boolean isRollbackOnly() {
    // A library's private transaction manager marks the holder.
    for (ResourceHolderSupport holder : holders) {
      if (holder.isRollbackOnly() && !hasPassedDeadline(holder)) {
        isRollbackOnly = true;
      }
    }
    return isRollbackOnly;
  }

  /** Spring also marks a holder at its deadline, which the commit reports as a timeout. */
  private static boolean hasPassedDeadline(ResourceHolderSupport holder) {
    return holder.hasTimeout() && holder.getDeadline().getTime() <= System.currentTimeMillis();
  }

  void resetRollbackOnly() {
    isRollbackOnly = false;
    holders.forEach(ResourceHolderSupport::resetRollbackOnly);
  }

  long ageNanos() {
    return System.nanoTime() - createdNanos;
  }

  RouterChoices routers() {
    return routers;
  }

  /** Whether its connections are those of a block, a handler or a called service. */
  boolean isSharedByMethods() {
    return methods != null || branches.isCalledService();
  }

  /** Whether it is suspended, or belongs to another thread. */
  boolean isOffThread() {
    return thread != Thread.currentThread() || isUnbound;
  }

  /** Whether a library's private transaction manager has suspended it for this DataSource. */
  boolean isSuspendedFor(DataSource source) {
    return resources.stream().anyMatch(resource -> resource.isSuspendedFor(source));
  }

  void setRollbackOnly() {
    isRollbackOnly = true;
  }

  /** Makes sure that the transaction does not commit, even if the application catches the error. */
  <T extends Throwable> T fail(T cause) {
    if (failure == null) {
      failure = cause;
    }
    return cause;
  }

  void add(ThreadResource resource) {
    resources.add(resource);
  }

  void add(CompletionListener listener) {
    listeners.add(listener);
  }

  void whenEnded(Runnable action) {
    endActions.add(action);
  }

  void bindResources() {
    isUnbound = false;
    resources.forEach(ThreadResource::bind);
  }

  void unbindResources() {
    isUnbound = true;
    resources.forEach(ThreadResource::unbind);
  }

  void releaseResources() {
    resources.forEach(resource -> quietly(resource::release));
  }

  /** Returns how often the transaction has been asked for a connection. */
  long connectionRequests() {
    return connectionRequests;
  }

  Connection connection(ManagedDataSource source) throws SQLException {
    connecting.lock();
    if (isEnding) {
      connecting.unlock();
      throw new SQLException("The transaction has ended");
    }
    try {
      connectionRequests++;
      checkTimeout();
      Connection connection = routers.connection(source, this::timeLeft);
      // The time may have run out at the pool, which Spring's own check would not say.
      checkTimeout();
      return connection;
    } catch (SQLException | RuntimeException e) {
      fail(e);
      throw e;
    } finally {
      connecting.unlock();
    }
  }

  private void stopConnecting() {
    connecting.lock();
    isEnding = true;
    connecting.unlock();
  }

  Transaction global() {
    // A circuit breaker's thread may be here while the caller's runs a fallback.
    connecting.lock();
    try {
      return branches.giveOut(timeLeft());
    } catch (RuntimeException e) {
      throw fail(e);
    } finally {
      connecting.unlock();
    }
  }

  void requireIsolation(int level) {
    try {
      branches.requireIsolation(level);
    } catch (SQLException e) {
      throw fail(new IllegalTransactionStateException("The isolation level cannot be read", e));
    } catch (RuntimeException e) {
      throw fail(e);
    }
  }

  void applyTimeout(ResourceHolderSupport holder) {
    holders.add(holder);
    setTimeout(holder);
  }

  /** Sets a timeout that begins now, or removes it. */
  void limit(int seconds) {
    timeoutSeconds = seconds;
    beganNanos = System.nanoTime();
    holders.forEach(this::setTimeout);
  }

  private void setTimeout(ResourceHolderSupport holder) {
    if (hasTimeout()) {
      holder.setTimeoutInSeconds(timeoutSeconds);
    } else if (holder.hasTimeout()) {
      // A holder has no other way to forget its deadline.
      holder.clear();
      holder.setSynchronizedWithTransaction(true);
    }
  }

  void checkTimeout() {
    timeLeft();
  }

  int timeoutSeconds() {
    return timeoutSeconds;
  }

  /** As in JTA, a timeout of 0 means the default. */
  boolean hasTimeout() {
    return timeoutSeconds != TransactionDefinition.TIMEOUT_DEFAULT && timeoutSeconds != 0;
  }

  private Duration timeLeft() {
    if (!hasTimeout()) {
      return null;
    }
    long millis = timeoutSeconds * 1000L - (System.nanoTime() - beganNanos) / 1_000_000;
    if (millis <= 0) {
      timedOut =
          new TransactionTimedOutException(
              branches
                  .waits()
                  .explain("The transaction has passed its timeout of " + timeoutSeconds + " s"));
      throw timedOut;
    }
    return Duration.ofMillis(millis);
  }

  /** Flushes each persistence unit once. */
  void flush() {
    try {
      resources.forEach(ThreadResource::flush);
    } catch (RuntimeException e) {
      throw fail(translate(e));
    }
  }

  private RuntimeException translate(RuntimeException cause) {
    for (ThreadResource resource : resources) {
      RuntimeException translated = resource.translate(cause);
      if (translated != null) {
        return translated;
      }
    }
    return cause;
  }

  /**
   * Ends the transaction in every case. Spring reads a TransactionException from a commit as an
   * unknown outcome, unless it is an UnexpectedRollbackException, so only a failed flush raises
   * another one, as under JpaTransactionManager.
   */
  void commit() {
    boolean hasAsked = false;
    try {
      routers.beginCommit();
      finishWork();
      if (!branches.isGlobal() && branches.connections().isEmpty()) {
        // Nothing else commits, so its failure is that of the whole transaction.
        resources.forEach(ThreadResource::commitAlone);
      }
      stopConnecting();
      hasAsked = true;
      branches.commit();
    } catch (RuntimeException | Error e) {
      if (hasAsked && (e instanceof UnknownTransactionOutcomeException || e instanceof Error)) {
        end(Outcome.UNKNOWN);
        throw e;
      }
      fail(e);
      rollBack();
      // A deadlock's victim has only seen its connection end.
      if (aborted != null
          && Branches.isConflict(aborted)
          && !(e instanceof ConcurrencyFailureException)) {
        throw Branches.conflict(aborted);
      } else if (e instanceof TransactionException
          && !(e instanceof UnexpectedRollbackException)
          && e != failedFlush) {
        throw rolledBack(e);
      }
      throw e;
    }
    end(branches.isCalledService() ? Outcome.UNKNOWN : Outcome.COMMITTED);
  }

  private void finishWork() {
    requireNoFailure();
    try {
      resources.forEach(ThreadResource::beforeCommit);
      // Hibernate flushes here. A listener may add another.
      for (int at = 0; at < listeners.size(); at++) {
        listeners.get(at).beforeCommit();
      }
      flushUnitsUsedByListeners();
      resources.forEach(ThreadResource::releaseConnection);
    } catch (RuntimeException e) {
      throw translateAtCommit(e);
    }
    requireNoFailure();
  }

  /** An entity listener of one persistence unit may write to another, which has been flushed. */
  private void flushUnitsUsedByListeners() {
    for (int round = 0; round < FLUSH_ROUNDS_MAX; round++) {
      boolean hasFlushed = false;
      for (ThreadResource resource : resources) {
        hasFlushed |= resource.flushAgainIfUsed();
      }
      if (!hasFlushed) {
        return;
      }
    }
    throw new InvalidDataAccessApiUsageException(
        "The entity listeners of two persistence units still use each other's unit after "
            + FLUSH_ROUNDS_MAX
            + " flushes");
  }

  private RuntimeException translateAtCommit(RuntimeException cause) {
    RuntimeException translated = translate(cause);
    // The caller of a block or a handler needs the exception itself.
    if (translated != cause
        || methods != null
        || cause instanceof TransactionException
        || cause instanceof DataAccessException) {
      return translated;
    }
    for (ThreadResource resource : resources) {
      failedFlush = resource.wrap(cause);
      if (failedFlush != null) {
        return failedFlush;
      }
    }
    return cause;
  }

  private void requireNoFailure() {
    if (failure != null) {
      throw rolledBack(failure);
    } else if (isRollbackOnly()) {
      throw new UnexpectedRollbackException("The transaction was marked as rollback-only");
    }
    checkTimeout();
  }

  private static UnexpectedRollbackException rolledBack(Throwable cause) {
    return new UnexpectedRollbackException(
        "The transaction has rolled back: " + cause.getMessage(), cause);
  }

  /** Does nothing if the transaction has ended. */
  void rollBack() {
    if (outcome != null) {
      return;
    }
    Outcome known = Outcome.UNKNOWN;
    try {
      resources.forEach(ManagedTransaction::releaseBeforeRollback);
      stopConnecting();
      aborted = branches.rollBack(failure == null ? branches.cutOff() : failure);
      known = Outcome.ROLLED_BACK;
      // A block throws this very exception, whose message is fixed.
      if (methods != null
          && aborted != null
          && aborted.code().equals("deadline")
          && branches.waits().isNotable()) {
        aborted.addSuppressed(
            new TransactionTimedOutException(branches.waits().explain("The deadline has passed")));
      }
    } finally {
      end(known);
    }
  }

  private static void releaseBeforeRollback(ThreadResource resource) {
    try {
      resource.releaseConnection();
    } catch (RuntimeException e) {
      // After an error, PostgreSQL takes no statement, and its rollback restores the schema.
      LOG.debug("A connection was not given back before the rollback", e);
    }
  }

  /**
   * Returns the exception that says why the work has failed, where the one that it has seen does
   * not; or null. Work that has run into nothing keeps its own exception.
   */
  RuntimeException explainRollback() {
    if (aborted == null) {
      return failure == timedOut ? timedOut : null;
    } else if (aborted.code().equals("own_deadlock")) {
      return new UnexpectedRollbackException(aborted.getMessage(), aborted);
    } else if (failure == null && branches.cutOff() == null) {
      return null;
    }
    String message = aborted.getMessage();
    if (timedOut != null && failure == timedOut) {
      return new TransactionTimedOutException(message, aborted);
    } else if (aborted.code().equals("deadline")) {
      return new TransactionTimedOutException(branches.waits().explain(message), aborted);
    }
    // An abort without a cause is the node's response to a request.
    boolean isFromOutside =
        branches.cutOff() != null
            || SqlErrors.isCutOff(aborted)
            || NestedExceptionUtils.getRootCause(failure) instanceof AbortedException;
    if (!isFromOutside) {
      return null;
    } else if (Branches.isConflict(aborted)) {
      return Branches.conflict(aborted);
    } else if (!aborted.code().equals("caller_abort")) {
      return new UnexpectedRollbackException(message, aborted);
    } else if (branches.errorStatus() != 0) {
      return new UnexpectedRollbackException(
          "A called service has responded with "
              + branches.errorStatus()
              + ". If it has used a database, that aborts even if the error is caught, so let it "
              + "report expected cases with a status below 400. The "
              + message,
          aborted);
    }
    // The abort is only this process's own, so the database may really be down.
    return null;
  }

  private void end(Outcome known) {
    outcome = known;
    endActions.forEach(Runnable::run);
    if (hasToldListeners()) {
      for (CompletionListener listener : listeners) {
        quietly(() -> listener.afterCompletion(known != Outcome.ROLLED_BACK));
      }
    }
  }

  /** A called service's next method needs Hibernate to have ended this one, as after a commit. */
  boolean hasToldListeners() {
    return outcome != Outcome.UNKNOWN || branches.isCalledMethod();
  }

  /** The outcome stands, so an exception must not look like another one. */
  private static void quietly(Runnable action) {
    try {
      action.run();
    } catch (RuntimeException e) {
      LOG.error("A callback failed after the end of a transaction", e);
    }
  }
}
