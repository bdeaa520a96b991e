package dev.handfast.spring;

import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.commons.logging.LogFactory;
import org.hibernate.FlushMode;
import org.hibernate.Hibernate;
import org.hibernate.action.internal.DelayedPostInsertIdentifier;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.event.spi.ClearEvent;
import org.hibernate.event.spi.ClearEventListener;
import org.hibernate.event.spi.MergeContext;
import org.hibernate.event.spi.MergeEvent;
import org.hibernate.event.spi.MergeEventListener;
import org.hibernate.event.spi.PersistContext;
import org.hibernate.event.spi.PersistEvent;
import org.hibernate.event.spi.PersistEventListener;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.Type;
import org.springframework.transaction.IllegalTransactionStateException;

/**
 * A session that is used in a transaction without joining it. Spring's own manager drops its
 * changes without an error, so the commit is refused.
 */
final class UnjoinedSession implements CompletionListener {
  private static final ThreadLocal<List<UnjoinedSession>> WATCHED =
      ThreadLocal.withInitial(ArrayList::new);

  /** The values are null if the row is still to be inserted or deleted. */
  private record SavedState(EntityPersister persister, Object[] values) {}

  private final SharedSessionContractImplementor session;
  private final ManagedTransaction transaction;
  private final Map<Object, SavedState> detached = new IdentityHashMap<>();
  private final Map<Object, Object[]> merged = new IdentityHashMap<>();

  /** The inserts that a joined session would have sent by now, so that `clear` would keep them. */
  private final Map<Object, SavedState> due = new IdentityHashMap<>();

  private final Map<Object, SavedState> cleared = new IdentityHashMap<>();

  /**
   * The changes before a query. Only a stack frame's name shows a query, so they refuse nothing.
   */
  private final Map<Object, SavedState> dueAtQuery = new IdentityHashMap<>();

  private final Map<Object, SavedState> clearedAfterQuery = new IdentityHashMap<>();
  private boolean isClosed;
  private boolean hasJoined;
  private boolean hasOwnTransaction;

  UnjoinedSession(SharedSessionContractImplementor session, ManagedTransaction transaction) {
    this.session = session;
    this.transaction = transaction;
    List<UnjoinedSession> watched = WATCHED.get();
    watched.add(this);
    transaction.whenEnded(() -> watched.remove(this));
    transaction.add(this);
  }

  boolean isWatching() {
    return !hasJoined && transaction.outcome() == null;
  }

  void noteJoin() {
    hasJoined = true;
  }

  /** Is called when the application begins or ends a transaction on the session. */
  void noteOwnTransaction(boolean isRunning) {
    hasOwnTransaction = isRunning;
    due.clear();
    dueAtQuery.clear();
  }

  /** Without a transaction, Hibernate has no event for the flush that it skips before a query. */
  void noteTransactionCheck() {
    if (isWatching()
        && !hasOwnTransaction
        && !session.getHibernateFlushMode().lessThan(FlushMode.AUTO)
        && StackWalker.getInstance()
            .walk(
                frames ->
                    frames
                        .limit(8)
                        .anyMatch(frame -> frame.getMethodName().equals("autoFlushIfRequired")))) {
      entities()
          .forEach(
              (entity, state) -> {
                if (isUnsaved(entity, state)) {
                  dueAtQuery.put(entity, state);
                }
              });
    }
  }

  /** A joined session inserts a row at once if the database makes its id. */
  private void notePersist(Object entity) {
    EntityEntry entry = session.getPersistenceContextInternal().getEntry(entity);
    if (entry != null && entry.getId() instanceof DelayedPostInsertIdentifier) {
      due.put(entity, new SavedState(entry.getPersister(), null));
    }
  }

  /** Under JTA, its entities would stay managed until the commit. */
  void noteClose() {
    if (isWatching()) {
      detached.putAll(entities());
    }
    isClosed = true;
  }

  private Map<Object, SavedState> entities() {
    if (isClosed
        || !(session instanceof SessionImplementor)
        || session.getHibernateFlushMode() == FlushMode.MANUAL) {
      return detached;
    }
    Map<Object, SavedState> entities = new IdentityHashMap<>();
    for (var managed : session.getPersistenceContextInternal().reentrantSafeEntityEntries()) {
      EntityEntry entry = managed.getValue();
      if (entry.getStatus() == Status.DELETED
          || entry.getStatus() != Status.GONE && !entry.isExistsInDatabase()) {
        entities.put(managed.getKey(), new SavedState(entry.getPersister(), null));
      } else if (entry.getStatus() == Status.MANAGED && entry.getLoadedState() != null) {
        entities.put(
            managed.getKey(), new SavedState(entry.getPersister(), entry.getLoadedState()));
      }
    }
    return entities;
  }

  /** Only a stateful session has entities. */
  private EntityChanges changes() {
    return new EntityChanges((SessionImplementor) session);
  }

  private void noteMerge(Object entity) {
    EntityEntry entry =
        isClosed || !(session instanceof SessionImplementor)
            ? null
            : session.getPersistenceContextInternal().getEntry(entity);
    if (entry != null || detached.containsKey(entity)) {
      EntityPersister persister =
          entry != null ? entry.getPersister() : detached.get(entity).persister;
      merged.put(entity, changes().copyValues(persister, entity));
    }
  }

  private boolean isUnsaved(Object entity, SavedState state) {
    Object[] saved = merged.getOrDefault(entity, state.values);
    if (state.values == null) {
      return true;
    }
    Type[] types = state.persister.getPropertyTypes();
    boolean[] isUpdatable = state.persister.getPropertyUpdateability();
    Object[] current = state.persister.getValues(entity);
    for (int at = 0; at < types.length; at++) {
      // A merged collection stays marked as dirty.
      boolean counts = types[at].isCollectionType() ? !merged.containsKey(entity) : isUpdatable[at];
      if (counts && changes().differs(types[at], saved[at], current[at])) {
        return true;
      }
    }
    return false;
  }

  private void noteClear() {
    cleared.putAll(due);
    clearedAfterQuery.putAll(dueAtQuery);
  }

  private void warnOfClearedChanges() {
    for (var entity : clearedAfterQuery.entrySet()) {
      if (isUnsaved(entity.getKey(), entity.getValue())) {
        LogFactory.getLog(UnjoinedSession.class)
            .warn(
                "An EntityManager that has not joined this transaction has cleared changes to `"
                    + entity.getValue().persister.getEntityName()
                    + "`: to save them, call its `joinTransaction()` first");
        return;
      }
    }
  }

  @Override
  public void beforeCommit() {
    warnOfClearedChanges();
    for (var entity : cleared.entrySet()) {
      if (isUnsaved(entity.getKey(), entity.getValue())) {
        refuse(
            "cleared unsaved changes to `" + entity.getValue().persister.getEntityName() + "`",
            "remove those changes");
        return;
      }
    }
    if (hasJoined) {
      return;
    } else if (hasOwnTransaction) {
      refuse("a transaction that was not ended", "commit or roll that back");
      return;
    }
    for (var entity : entities().entrySet()) {
      if (isUnsaved(entity.getKey(), entity.getValue())) {
        refuse(
            "unsaved changes to `" + entity.getValue().persister.getEntityName() + "`",
            "detach the entity to drop them");
        return;
      }
    }
  }

  private void refuse(String work, String otherCure) {
    transaction.fail(
        new IllegalTransactionStateException(
            "An EntityManager that has not joined this transaction has "
                + work
                + ": call its `joinTransaction()` first, or "
                + otherCure));
  }

  @Override
  public void afterCompletion(boolean committed) {}

  static final class ClearListener implements ClearEventListener, PersistEventListener {
    private static Stream<UnjoinedSession> watching(Object session) {
      return WATCHED.get().stream().filter(one -> one.session == session && one.isWatching());
    }

    @Override
    public void onClear(ClearEvent event) {
      watching(event.getSession()).forEach(UnjoinedSession::noteClear);
    }

    @Override
    public void onPersist(PersistEvent event) {
      watching(event.getSession()).forEach(watched -> watched.notePersist(event.getObject()));
    }

    @Override
    public void onPersist(PersistEvent event, PersistContext created) {
      onPersist(event);
    }
  }

  /** Another session saves what it merges, as Spring Batch's writer does for its reader. */
  static final class MergeListener implements MergeEventListener {
    @Override
    public void onMerge(MergeEvent event) {
      for (UnjoinedSession watched : WATCHED.get()) {
        if (watched.isWatching()
            && watched.session != event.getSession()
            && Hibernate.isInitialized(event.getOriginal())) {
          watched.noteMerge(Hibernate.unproxy(event.getOriginal()));
        }
      }
    }

    @Override
    public void onMerge(MergeEvent event, MergeContext copies) {
      onMerge(event);
    }
  }
}
