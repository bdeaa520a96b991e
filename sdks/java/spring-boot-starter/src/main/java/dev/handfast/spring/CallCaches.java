package dev.handfast.spring;

import dev.handfast.AbortedException;
import dev.handfast.Handfast;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.cache.Cache;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/**
 * Evicts what a called service's request has cached, since its caller may still roll back.
 *
 * <p>It evicts before the response, so no rolled-back value stays. It evicts again after the
 * commit, because another request may have cached the old row in between.
 */
final class CallCaches implements AutoCloseable {
  private static final Log LOG = LogFactory.getLog(CallCaches.class);
  private static final Duration OUTCOME_WAIT = Duration.ofHours(1);
  private static final int WAITING_THREADS_MAX = 1000;

  /** A null key stands for the whole cache. */
  private record Entry(Cache cache, Object key) {
    /** A transaction-aware cache does not put these two calls off. */
    void evict() {
      if (key == null) {
        cache.invalidate();
      } else {
        cache.evictIfPresent(key);
      }
    }
  }

  /** A manager may make a new Cache object for each lookup, so an entry can be here twice. */
  private record Entries(Set<Entry> missed, Set<Entry> changed) {}

  private final HandfastTransactionManager manager;
  private final Supplier<Handfast> client;
  private final Map<ManagedTransaction, Entries> requests = new ConcurrentHashMap<>();
  private final List<Supplier<List<Runnable>>> libraryEvictions = new CopyOnWriteArrayList<>();
  private final ExecutorService waiters;

  CallCaches(HandfastTransactionManager manager, Supplier<Handfast> client) {
    this.manager = manager;
    this.client = client;
    var threads = new CustomizableThreadFactory("handfast-cache-");
    threads.setDaemon(true);
    waiters =
        new ThreadPoolExecutor(
            0,
            WAITING_THREADS_MAX,
            1,
            TimeUnit.MINUTES,
            new SynchronousQueue<>(),
            threads,
            (task, pool) ->
                LOG.warn("A cache may keep an old row: no thread is free to wait for the caller"));
    manager.observe(this::end);
  }

  /** Adds the caches of a library, which are cleared after each request that has a session. */
  void addLibrary(Supplier<List<Runnable>> evictions) {
    libraryEvictions.add(evictions);
  }

  void noteMiss(Cache cache, Object key) {
    Entries entries = entriesOfThread();
    if (entries != null) {
      entries.missed.add(new Entry(cache, key));
    }
  }

  /** A value that fills a miss before the request's first work comes from committed rows. */
  void notePut(Cache cache, Object key) {
    Entries entries = entriesOfThread();
    if (entries == null) {
      return;
    }
    Branches branches = manager.scope().transaction().branches();
    boolean mayHaveUnsentWork = branches.isCalledMethod() && !branches.isReadOnly();
    var entry = new Entry(cache, key);
    if (!entries.missed.remove(entry) || hasWork(branches) || mayHaveUnsentWork) {
      entries.changed.add(entry);
    }
  }

  void noteEviction(Cache cache, Object key) {
    Entries entries = entriesOfThread();
    if (entries != null) {
      entries.changed.add(new Entry(cache, key));
    }
  }

  /** Returns null unless the thread's work commits with a caller. */
  private Entries entriesOfThread() {
    var scope = manager.scope();
    if (scope == null || scope.service() == null) {
      return null;
    }
    return requests.computeIfAbsent(
        scope.service().request(), request -> new Entries(new HashSet<>(), new HashSet<>()));
  }

  private static boolean hasWork(Branches branches) {
    return branches.hasSessions() || branches.mayHaveBranches();
  }

  private void end(ManagedTransaction request) {
    Entries entries = requests.remove(request);
    Branches branches = request.branches();
    if (!branches.isCalledService() || !hasWork(branches)) {
      return;
    }
    List<Runnable> evictions = new ArrayList<>();
    if (entries != null) {
      entries.changed.forEach(entry -> evictions.add(entry::evict));
    }
    if (branches.hasSessions()) {
      libraryEvictions.forEach(library -> evictions.addAll(library.get()));
    }
    evict(evictions);
    if (!evictions.isEmpty() && request.outcome() != Outcome.ROLLED_BACK) {
      String gid = branches.gid();
      waiters.execute(() -> evictAfterCommit(gid, evictions));
    }
  }

  private void evictAfterCommit(String gid, List<Runnable> evictions) {
    try {
      client.get().await(gid, OUTCOME_WAIT);
    } catch (AbortedException e) {
      return;
    } catch (RuntimeException e) {
      LOG.warn(
          "A cache may keep an old row, because the outcome of "
              + gid
              + " is unknown: let this service's token read its callers' transactions",
          e);
    }
    evict(evictions);
  }

  /** One cache's failure must not keep the others from being evicted. */
  private static void evict(List<Runnable> evictions) {
    for (Runnable eviction : evictions) {
      try {
        eviction.run();
      } catch (RuntimeException e) {
        LOG.error("An eviction has failed, so a cache may differ from its database", e);
      }
    }
  }

  @Override
  public void close() {
    waiters.shutdownNow();
  }
}
