package dev.handfast.spring;

import dev.handfast.Block;
import dev.handfast.Handfast;
import dev.handfast.JoinedTransaction;
import dev.handfast.OpenTransaction;
import dev.handfast.Result;
import dev.handfast.Transaction;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.jspecify.annotations.NullMarked;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * Runs {@code @Transactional} methods as Handfast transactions. The starter makes it the
 * application's transaction manager.
 *
 * <p>It is no JtaTransactionManager on purpose: Spring Boot would then expect message brokers to
 * take part through XA, and turn their own transactions off.
 */
@SuppressWarnings("serial") // Spring's base class is Serializable; this one is never serialized.
public final class HandfastTransactionManager extends AbstractPlatformTransactionManager {
  private final NodeLink node;
  private final Set<ThreadResource.Factory> factories = new CopyOnWriteArraySet<>();
  private final List<ManagedDataSource> sources = new CopyOnWriteArrayList<>();
  private final List<Consumer<ManagedTransaction>> observers = new CopyOnWriteArrayList<>();
  private final ThreadLocal<Scope> scopes = new ThreadLocal<>();

  HandfastTransactionManager(Supplier<Handfast> client) {
    this.node = new NodeLink(client);
    setNestedTransactionAllowed(true);
    listenWith(List.of());
  }

  /** The starter's own listener comes last, because it throws. */
  void listenWith(List<TransactionExecutionListener> listeners) {
    var all = new ArrayList<>(listeners);
    all.add(new RollbackExplainer());
    setTransactionExecutionListeners(List.copyOf(all));
  }

  /**
   * Returns this thread's transaction, to which you can add deliveries and steps. A transaction
   * that was local until now becomes one of the node.
   *
   * @throws NoTransactionException if there is none
   * @throws IllegalTransactionStateException if it is read-only, or local to one database
   */
  @NullMarked
  public Transaction current() {
    ManagedTransaction transaction = active();
    if (transaction == null) {
      throw new NoTransactionException("This thread has no transaction: use @Transactional");
    } else if (transaction.branches().refusesWrites()) {
      throw new IllegalTransactionStateException("A read-only transaction takes no branches");
    }
    return transaction.global();
  }

  void manage(ThreadResource.Factory factory) {
    factories.add(factory);
    if (factory instanceof ManagedDataSource source) {
      sources.add(source);
    }
  }

  /** The observer gets each transaction that has ended. */
  void observe(Consumer<ManagedTransaction> observer) {
    observers.add(observer);
  }

  /** Returns the thread's transaction unless it has ended, or null. */
  ManagedTransaction active() {
    Scope scope = scopes.get();
    return scope == null || scope.transaction.outcome() != null ? null : scope.transaction;
  }

  Scope scope() {
    return scopes.get();
  }

  /** Whether a method has begun the thread's transaction, which is open and not read-only. */
  boolean isInWritingMethod() {
    ManagedTransaction open = active();
    return open != null && scope().origin == Origin.SPRING && !open.branches().refusesWrites();
  }

  /** Whether this thread serves a calling service, and is in no transactional method. */
  boolean isInCallOutsideMethods() {
    Scope scope = scopes.get();
    return scope != null && scope.origin == Origin.CALLER;
  }

  /** Whether the thread's transaction is there for a session, or for Hibernate's table of ids. */
  boolean isChosenByHibernate() {
    Scope scope = scopes.get();
    return scope != null && scope.origin == Origin.HIBERNATE;
  }

  /** Puts a scope, or none, on the thread without touching Spring's resources. */
  Scope swap(Scope scope) {
    Scope previous = scopes.get();
    if (scope == null) {
      scopes.remove();
    } else {
      scopes.set(scope);
    }
    return previous;
  }

  /** Runs the block of {@code Handfast.transaction}, so that Spring's code in it takes part. */
  Result runBlock(OpenTransaction opened, Block block) throws Exception {
    run(
        Branches.in(opened),
        () -> {
          block.run(opened);
          return null;
        });
    // It has committed, so this only repeats the result.
    return opened.commit();
  }

  /** Runs work in a new transaction, which every exception rolls back. */
  <T> T run(Branches branches, Callable<T> work) throws Exception {
    TransactionStatus status = getTransaction(new Enclosing(branches));
    ManagedTransaction transaction = active();
    T value;
    try {
      transaction.watchMethods();
      value = work.call();
      transaction.methods().finish();
    } catch (Exception | Error e) {
      transaction.fail(e);
      rollback(status);
      throw e;
    }
    try {
      commit(status);
    } catch (RuntimeException e) {
      if (transaction.outcome() != Outcome.COMMITTED) {
        throw e;
      }
      logger.error("A callback failed after the commit", e);
    }
    return value;
  }

  /** Runs the request of a calling service, and prepares its work. */
  void runCall(JoinedTransaction joined, Callable<?> work) throws Exception {
    var service = new CalledService(joined);
    ManagedTransaction request = service.request();
    Scope outer = swap(new Scope(request, Origin.CALLER, null, service));
    if (outer != null) {
      outer.transaction.unbindResources();
    }
    try {
      // MyBatis and private transaction managers commit a connection that they do not find bound.
      for (ThreadResource.Factory factory : factories) {
        if (factory instanceof ManagedDataSource || factory instanceof LazyProxy) {
          request.add(factory.open(request));
        }
      }
      work.call();
      for (int at = 0; at < service.beforeCommit().size(); at++) {
        Runnable listener = service.beforeCommit().get(at);
        new TransactionTemplate(this).executeWithoutResult(status -> listener.run());
      }
      request.commit();
    } catch (Exception | Error e) {
      request.fail(e);
      request.rollBack();
      throw e;
    } finally {
      swap(outer);
      if (outer != null) {
        outer.transaction.bindResources();
      }
      observers.forEach(observer -> observer.accept(request));
    }
  }

  @Override
  protected Object doGetTransaction() {
    boolean isStandIn =
        isInCallOutsideMethods() && TransactionSynchronizationManager.isSynchronizationActive();
    return new TransactionHandle(scopes.get(), isStandIn);
  }

  /** In a callback after the commit, a {@code @Transactional} method gets a new transaction. */
  @Override
  protected boolean isExistingTransaction(Object handle) {
    Scope scope = ((TransactionHandle) handle).scope;
    return isStandIn(handle)
        || scope != null && scope.origin.isSpringTransaction && scope.transaction.outcome() == null;
  }

  /** Outside of a called service's methods, NESTED begins an outermost one. */
  @Override
  protected boolean useSavepointForNestedTransaction() {
    return !isInCallOutsideMethods();
  }

  @Override
  protected void doBegin(Object handle, TransactionDefinition definition) {
    if (isStandIn(handle)) {
      return;
    }
    Scope scope = newScope(definition, scopes.get());
    ((TransactionHandle) handle).scope = scope;
    if (scope.outer != null) {
      scope.outer.transaction.unbindResources();
    }
    scopes.set(scope);
    try {
      if (scope.origin == Origin.SPRING) {
        scope.transaction.routers().beginMethod(sources);
      }
      for (ThreadResource.Factory factory : factories) {
        scope.transaction.add(factory.open(scope.transaction));
      }
    } catch (RuntimeException | Error e) {
      doCleanupAfterCompletion(handle);
      throw e;
    }
  }

  private Scope newScope(TransactionDefinition definition, Scope outer) {
    if (definition instanceof Enclosing enclosing) {
      var transaction = new ManagedTransaction(enclosing.branches, definition.getTimeout());
      return new Scope(transaction, Origin.HANDFAST, outer, null);
    }
    int isolation = Math.max(definition.getIsolationLevel(), Branches.POOL_ISOLATION);
    int timeout = determineTimeout(definition);
    // The outer scope is an earlier method's while the callbacks for its end run.
    CalledService service = outer == null ? null : outer.service;
    if (service != null
        && definition.getPropagationBehavior() != TransactionDefinition.PROPAGATION_REQUIRES_NEW) {
      var method = service.beginMethod(definition, isolation, timeout);
      return new Scope(method, Origin.SPRING, outer, service);
    }
    Branches branches = Branches.of(node, definition.isReadOnly(), isolation);
    return new Scope(new ManagedTransaction(branches, timeout), Origin.SPRING, outer, null);
  }

  /** This is the only hook at the start of a method that takes part: see OutermostMethods. */
  @Override
  protected void prepareSynchronization(
      DefaultTransactionStatus status, TransactionDefinition definition) {
    int propagation = definition.getPropagationBehavior();
    if (status.hasTransaction() && handleOf(status).isStandIn) {
      beginBehind(handleOf(status), definition);
      return;
    } else if (propagation == TransactionDefinition.PROPAGATION_NEVER && isInCallOutsideMethods()) {
      throw new IllegalTransactionStateException(
          "A NEVER method cannot run in the transaction of a calling service: "
              + "use NOT_SUPPORTED to commit without the caller, or SUPPORTS to commit with it");
    } else if (status.hasTransaction() && scopeOf(status).transaction.methods() != null) {
      ManagedTransaction transaction = scopeOf(status).transaction;
      if (definition.getIsolationLevel() != TransactionDefinition.ISOLATION_DEFAULT) {
        transaction.requireIsolation(definition.getIsolationLevel());
      }
      handleOf(status).isOutermostMethod =
          transaction.methods().begin(definition, determineTimeout(definition), sources);
    }
    super.prepareSynchronization(status, definition);
    if (!status.isNewSynchronization()) {
      return;
    } else if (status.hasTransaction()) {
      for (ThreadResource resource : scopeOf(status).transaction.resources()) {
        if (scopeOf(status).origin == Origin.SPRING) {
          resource.noteKey();
        }
        if (resource.synchronization() != null) {
          TransactionSynchronizationManager.registerSynchronization(resource.synchronization());
        }
      }
    } else if (propagation == TransactionDefinition.PROPAGATION_NOT_SUPPORTED) {
      leaveCalledService();
    }
  }

  private void beginBehind(TransactionHandle standIn, TransactionDefinition definition) {
    if (definition.getPropagationBehavior() != TransactionDefinition.PROPAGATION_SUPPORTS) {
      var suspended = suspend(null);
      try {
        TransactionStatus own = getTransaction(definition);
        standIn.standInFor(own, scopes.get(), () -> resume(null, suspended));
      } catch (RuntimeException | Error e) {
        resume(null, suspended);
        throw e;
      }
    }
  }

  /** Spring has suspended nothing, because it sees no transaction in a called service's request. */
  private void leaveCalledService() {
    if (isInCallOutsideMethods()) {
      Scope request = swap(null);
      request.transaction.unbindResources();
      LastCallback.register(
          () -> {
            swap(request);
            request.transaction.bindResources();
          });
    }
  }

  @Override
  protected void prepareForCommit(DefaultTransactionStatus status) {
    if (status.hasTransaction() && handleOf(status).isStandIn) {
      handleOf(status).endOwn(this::commit);
    } else if (status.hasTransaction() && handleOf(status).isOutermostMethod) {
      scopeOf(status).transaction.methods().commit();
    }
  }

  @Override
  protected Object doSuspend(Object handle) {
    ((TransactionHandle) handle).scope = null;
    ((TransactionHandle) handle).isStandIn = false;
    Scope suspended = swap(null);
    suspended.transaction.unbindResources();
    return suspended;
  }

  @Override
  protected void doResume(Object handle, Object suspended) {
    swap((Scope) suspended);
    ((Scope) suspended).transaction.bindResources();
  }

  @Override
  protected void doCommit(DefaultTransactionStatus status) {
    if (handleOf(status).isStandIn) {
      return;
    }
    ManagedTransaction transaction = scopeOf(status).transaction;
    boolean isCalledService = transaction.branches().isCalledService();
    if (isCalledService) {
      transaction.add(new OutcomeCallbacks.SynchronizationCheck());
    }
    try {
      transaction.commit();
    } finally {
      // So `persist` raises in a callback after the commit, where it would never be flushed.
      TransactionSynchronizationManager.setActualTransactionActive(false);
    }
    transaction.resources().forEach(HandfastTransactionManager::commitAlone);
    if (isCalledService) {
      // The caller decides, so Spring must find no callback that it would tell of a commit.
      var synchronizations = TransactionSynchronizationManager.getSynchronizations();
      TransactionSynchronizationManager.clearSynchronization();
      invokeAfterCompletion(synchronizations, TransactionSynchronization.STATUS_UNKNOWN);
      TransactionSynchronizationManager.initSynchronization();
    }
  }

  private static void commitAlone(ThreadResource resource) {
    try {
      resource.commitAlone();
    } catch (RuntimeException e) {
      // Spring would take any other exception from here for a rollback.
      throw new HeuristicCompletionException(HeuristicCompletionException.STATE_MIXED, e);
    }
  }

  @Override
  protected void doRollback(DefaultTransactionStatus status) {
    if (handleOf(status).isStandIn) {
      handleOf(status).endOwn(this::rollback);
      return;
    }
    ManagedTransaction transaction = scopeOf(status).transaction;
    TransactionSynchronizationManager.setActualTransactionActive(false);
    transaction.rollBack();
    // With `rollbackOnCommitFailure`, or after an Error, Spring would report a rollback now.
    if (transaction.outcome() != Outcome.ROLLED_BACK) {
      throw new IllegalTransactionStateException("The commit has been requested, and may happen");
    }
  }

  @Override
  protected void doSetRollbackOnly(DefaultTransactionStatus status) {
    if (handleOf(status).isStandIn) {
      handleOf(status).endOwn(this::rollback);
      return;
    }
    scopeOf(status).transaction.setRollbackOnly();
    if (handleOf(status).isOutermostMethod) {
      scopeOf(status).transaction.methods().rollBack();
    }
  }

  @Override
  protected void doCleanupAfterCompletion(Object handle) {
    if (isStandIn(handle)) {
      return;
    }
    Scope scope = ((TransactionHandle) handle).scope;
    try {
      // Spring neither commits nor rolls back if `beforeCommit` throws a TransactionException.
      scope.transaction.rollBack();
    } finally {
      scope.transaction.releaseResources();
      swap(scope.outer);
      if (scope.outer != null) {
        scope.outer.transaction.bindResources();
      }
      if (scope.service == null) {
        observers.forEach(observer -> observer.accept(scope.transaction));
      }
    }
  }

  private static boolean isStandIn(Object handle) {
    return ((TransactionHandle) handle).isStandIn;
  }

  private static Scope scopeOf(DefaultTransactionStatus status) {
    return handleOf(status).scope;
  }

  private static TransactionHandle handleOf(DefaultTransactionStatus status) {
    return (TransactionHandle) status.getTransaction();
  }

  /** Who has begun a transaction. */
  enum Origin {
    SPRING(true),
    /** A block or a handler. */
    HANDFAST(true),
    /** The filter of a called service, whose methods begin transactions of their own. */
    CALLER(false),
    /** Hibernate by itself, as for its table of ids. Spring's code does not take part. */
    HIBERNATE(false);

    private final boolean isSpringTransaction;

    Origin(boolean isSpringTransaction) {
      this.isSpringTransaction = isSpringTransaction;
    }
  }

  /**
   * A transaction on a thread.
   *
   * @param outer one that Spring does not know to suspend, or null
   * @param service the request whose sessions it uses, or null
   */
  record Scope(ManagedTransaction transaction, Origin origin, Scope outer, CalledService service) {}

  /**
   * Puts the reason for an abort in the place of the error of an ended connection. An exception
   * from {@code doRollback} would make Spring tell its callbacks that the outcome is unknown.
   */
  private static final class RollbackExplainer implements TransactionExecutionListener {
    @Override
    public void afterRollback(TransactionExecution execution, Throwable rollbackFailure) {
      var status = (DefaultTransactionStatus) execution;
      // A block throws the abort itself.
      if (rollbackFailure == null
          && status.isNewTransaction()
          && scopeOf(status).origin == Origin.SPRING) {
        RuntimeException reason = scopeOf(status).transaction.explainRollback();
        if (reason != null) {
          throw reason;
        }
      }
    }
  }

  private record Enclosing(Branches branches) implements TransactionDefinition {
    @Override
    public int getPropagationBehavior() {
      return PROPAGATION_REQUIRES_NEW;
    }
  }
}
