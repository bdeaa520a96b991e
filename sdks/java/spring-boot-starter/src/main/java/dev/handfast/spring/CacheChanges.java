package dev.handfast.spring;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.cache.Cache;

/** The cache entries that depend on the outcome of one request of a called service. */
final class CacheChanges {
  private static final Log LOG = LogFactory.getLog(CacheChanges.class);

  /** A null key stands for the whole cache. */
  record Entry(Cache cache, Object key) {
    /** A transaction-aware cache does not put these two calls off. */
    void evict() {
      if (key == null) {
        cache.invalidate();
      } else {
        cache.evictIfPresent(key);
      }
    }

    /** A manager may make a new Cache object for each lookup. */
    @Override
    public boolean equals(Object other) {
      return other instanceof Entry entry
          && Objects.equals(key, entry.key)
          && cache.getName().equals(entry.cache.getName())
          && (cache == entry.cache || cache.getNativeCache() == entry.cache.getNativeCache());
    }

    @Override
    public int hashCode() {
      return Objects.hash(cache.getName(), key);
    }
  }

  /** The cache may be the only store of these, so only a rollback evicts them. */
  private final Set<Entry> puts = ConcurrentHashMap.newKeySet();

  private final Set<Entry> reloadable = new HashSet<>();
  private final List<Runnable> libraryEvictions = new ArrayList<>();

  // It keeps an eviction from overtaking a later put.
  private final ReentrantLock lock = new ReentrantLock();

  void addPut(Entry entry) {
    forget(entry);
    puts.add(entry);
  }

  void addReloadable(Entry entry) {
    reloadable.add(entry);
  }

  void addLibrary(List<Runnable> evictions) {
    libraryEvictions.addAll(evictions);
  }

  boolean isEmpty() {
    return puts.isEmpty() && reloadable.isEmpty() && libraryEvictions.isEmpty();
  }

  boolean hasPut(Entry entry) {
    return puts.contains(entry);
  }

  /** Drops each eviction that would remove a newer value of the entry. */
  void forget(Entry entry) {
    lock.lock();
    try {
      puts.remove(entry);
      reloadable.remove(entry);
      reloadable.remove(new Entry(entry.cache(), null));
    } finally {
      lock.unlock();
    }
  }

  void evictPuts() {
    evict(puts);
    puts.clear();
  }

  void evictReloadable() {
    evict(reloadable);
    libraryEvictions.forEach(CacheChanges::run);
  }

  private void evict(Set<Entry> entries) {
    lock.lock();
    try {
      entries.forEach(entry -> run(entry::evict));
    } finally {
      lock.unlock();
    }
  }

  /** One cache's failure must not keep the others from being evicted. */
  private static void run(Runnable eviction) {
    try {
      eviction.run();
    } catch (RuntimeException e) {
      LOG.error("An eviction has failed, so a cache may differ from its database", e);
    }
  }
}
