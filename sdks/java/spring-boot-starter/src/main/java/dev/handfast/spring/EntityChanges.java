package dev.handfast.spring;

import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.BasicType;
import org.hibernate.type.CollectionType;
import org.hibernate.type.Type;

/** Compares a session's entities with the state that Hibernate has loaded or stored. */
record EntityChanges(SessionImplementor session) {
  /** To Hibernate, an attribute whose class lacks {@code equals} has always changed. Not here. */
  @SuppressWarnings("removal") // Hibernate 6 has no other way to its queue.
  boolean exist() {
    if (!session.isDirty()) {
      return false;
    }
    var context = session.getPersistenceContextInternal();
    var hasChanged = new AtomicBoolean(session.getActionQueue().hasAnyQueuedActions());
    boolean lacksEquals = false;
    for (var managed : context.reentrantSafeEntityEntries()) {
      EntityEntry entry = managed.getValue();
      if (isWritable(entry)) {
        Type[] types = entry.getPersister().getPropertyTypes();
        Object[] loaded = entry.getLoadedState();
        Object[] current = entry.getPersister().getValues(managed.getKey());
        for (int at = 0; at < types.length; at++) {
          if (types[at].isDirty(loaded[at], current[at], session)) {
            if (!isFalseAlarm(types[at], loaded[at], current[at])) {
              return true;
            }
            lacksEquals = true;
          }
        }
      }
    }
    context.forEachCollectionEntry(
        (collection, entry) -> hasChanged.compareAndSet(false, collection.isDirty()), false);
    return !lacksEquals || hasChanged.get();
  }

  /** Compares one attribute. It calls no listener, and the session may be closed. */
  boolean differs(Type type, Object saved, Object current) {
    if (saved == LazyPropertyInitializer.UNFETCHED_PROPERTY
        || current == LazyPropertyInitializer.UNFETCHED_PROPERTY) {
      return false;
    } else if (type instanceof CollectionType plural) {
      return current instanceof PersistentCollection<?> collection
          ? collection.isDirty() || hasChangedEmbeddable(plural, collection)
          : saved != current;
    }
    return saved != current
        && !type.isEqual(saved, current, session.getFactory())
        && !isFalseAlarm(type, saved, current);
  }

  private boolean hasChangedEmbeddable(CollectionType type, PersistentCollection<?> collection) {
    Type element = type.getElementType(session.getFactory());
    if (!element.isComponentType() || !collection.wasInitialized()) {
      return false;
    }
    return elements(collection.getStoredSnapshot()).stream()
        .anyMatch(
            saved ->
                elements(collection).stream()
                    .allMatch(current -> differs(element, saved, current)));
  }

  private static Collection<?> elements(Object container) {
    if (container instanceof Map<?, ?> map) {
      return map.values();
    }
    return container instanceof Collection<?> collection ? collection : List.of();
  }

  Object[] copyValues(EntityPersister persister, Object entity) {
    Object[] values = persister.getValues(entity);
    for (int at = 0; at < values.length; at++) {
      if (values[at] != LazyPropertyInitializer.UNFETCHED_PROPERTY
          && persister.getPropertyUpdateability()[at]) {
        values[at] = copy(persister.getPropertyTypes()[at], values[at]);
      }
    }
    return values;
  }

  private boolean isFalseAlarm(Type type, Object loaded, Object current) {
    if (type.isAssociationType() || !type.isDirty(loaded, copy(type, loaded), session)) {
      return false;
    }
    return !(type instanceof BasicType<?> basic && basic.getValueConverter() != null)
        || Objects.deepEquals(
            basic.convertToRelationalValue(loaded), basic.convertToRelationalValue(current));
  }

  /** After a flush, this keeps the next from storing what listeners have changed too late. */
  void forget() {
    for (var managed : session.getPersistenceContextInternal().reentrantSafeEntityEntries()) {
      EntityEntry entry = managed.getValue();
      if (isWritable(entry)) {
        Type[] types = entry.getPersister().getPropertyTypes();
        Object[] loaded = entry.getLoadedState();
        Object[] current = entry.getPersister().getValues(managed.getKey());
        for (int at = 0; at < types.length; at++) {
          if (!types[at].isCollectionType()
              && types[at].isDirty(loaded[at], current[at], session)) {
            loaded[at] = copy(types[at], current[at]);
          }
        }
      }
    }
  }

  /** A class with enhanced bytecode has attributes that are not loaded, and tracks its changes. */
  private static boolean isWritable(EntityEntry entry) {
    return entry.getStatus() == Status.MANAGED
        && entry.getLoadedState() != null
        && !entry.getPersister().isInstrumented();
  }

  private Object copy(Type type, Object value) {
    return type.deepCopy(value, session.getFactory());
  }
}
