package dev.handfast.spring;

import dev.handfast.AbortedException;
import dev.handfast.Handfast;
import dev.handfast.spring.CacheChanges.Entry;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;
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
 * <p>What can be loaded again is evicted before the response, and again after the commit, because
 * another request may have cached the old row in between. An entry of {@code @CachePut} may exist
 * nowhere else, so it stays unless the transaction is known to have aborted.
 */
final class CallCaches implements AutoCloseable {
  private static final Log LOG = LogFactory.getLog(CallCaches.class);
  private static final Duration OUTCOME_WAIT = Duration.ofHours(1);
  private static final int WAITING_THREADS_MAX = 1000;

  private final HandfastTransactionManager manager;
  private final Supplier<Handfast> client;
  private final Map<ManagedTransaction, CacheChanges> requests = new ConcurrentHashMap<>();

  /** The changes of requests that have responded, with the gid whose outcome they wait for. */
  private final Map<CacheChanges, String> waiting = new ConcurrentHashMap<>();

  private final List<Supplier<List<Runnable>>> libraryEvictions = new CopyOnWriteArrayList<>();
  private final ExecutorService waiters;

  CallCaches(HandfastTransactionManager manager, Supplier<Handfast> client) {
    this.manager = manager;
    this.client = client;
    var threads = new CustomizableThreadFactory("handfast-cache-");
    threads.setDaemon(true);
    waiters =
        new ThreadPoolExecutor(
            0, WAITING_THREADS_MAX, 1, TimeUnit.MINUTES, new SynchronousQueue<>(), threads);
    manager.observe(this::end);
  }

  /** Adds the caches of a library, which are cleared after each request that may have written. */
  void addLibrary(Supplier<List<Runnable>> evictions) {
    libraryEvictions.add(evictions);
  }

  /** A caller can hear of its abort before the waiting thread does, and read at once. */
  void beforeGet(Cache cache, Object key) {
    var entry = new Entry(cache, key);
    waiting.forEach(
        (changes, gid) -> {
          if (changes.hasPut(entry) && isKnownAborted(gid)) {
            changes.evictPuts();
          }
        });
  }

  private boolean isKnownAborted(String gid) {
    try {
      client.get().await(gid, Duration.ZERO);
      return false;
    } catch (RuntimeException e) {
      // The waiting thread warns if the outcome stays unknown.
      return e instanceof AbortedException;
    }
  }

  /** A value that is loaded before the request's first work comes from committed rows. */
  void noteLoad(Cache cache, Object key) {
    CacheChanges changes = changesOfThread();
    if (changes == null) {
      return;
    }
    Branches branches = manager.scope().transaction().branches();
    boolean mayHaveUnsentWork = branches.isCalledMethod() && !branches.isReadOnly();
    if (hasWork(branches) || mayHaveUnsentWork) {
      changes.addReloadable(new Entry(cache, key));
    }
  }

  void notePut(Cache cache, Object key) {
    var entry = new Entry(cache, key);
    waiting.keySet().forEach(earlier -> earlier.forget(entry));
    CacheChanges changes = changesOfThread();
    if (changes != null) {
      changes.addPut(entry);
    }
  }

  void noteEviction(Cache cache, Object key) {
    CacheChanges changes = changesOfThread();
    if (changes != null) {
      changes.addReloadable(new Entry(cache, key));
    }
  }

  /** Returns null unless the thread's work commits with a caller. */
  private CacheChanges changesOfThread() {
    var scope = manager.scope();
    if (scope == null || scope.service() == null) {
      return null;
    }
    return requests.computeIfAbsent(scope.service().request(), request -> new CacheChanges());
  }

  private static boolean hasWork(Branches branches) {
    return branches.hasSessions() || branches.mayHaveBranches();
  }

  private void end(ManagedTransaction request) {
    CacheChanges noted = requests.remove(request);
    Branches branches = request.branches();
    if (!branches.isCalledService() || !(hasWork(branches) || branches.mayHaveSeenUncommitted())) {
      return;
    }
    CacheChanges changes = noted == null ? new CacheChanges() : noted;
    if (branches.mayHaveSeenUncommitted()) {
      libraryEvictions.forEach(library -> changes.addLibrary(library.get()));
    }
    changes.evictReloadable();
    if (request.outcome() == Outcome.ROLLED_BACK) {
      // After a failed request that has only read, the caller can still commit.
      if (branches.mayHaveSeenUncommitted() || branches.mayHaveBranches()) {
        changes.evictPuts();
      }
    } else if (!changes.isEmpty()) {
      waitInBackground(branches.gid(), changes);
    }
  }

  private void waitInBackground(String gid, CacheChanges changes) {
    waiting.put(changes, gid);
    try {
      waiters.execute(() -> evictAfterOutcome(gid, changes));
    } catch (RejectedExecutionException e) {
      waiting.remove(changes);
      LOG.warn("A cache may differ from its database: no thread is free to wait for " + gid);
    }
  }

  private void evictAfterOutcome(String gid, CacheChanges changes) {
    try {
      client.get().await(gid, OUTCOME_WAIT);
      changes.evictReloadable();
    } catch (AbortedException e) {
      changes.evictPuts();
    } catch (RuntimeException e) {
      LOG.warn(
          "A cache may differ from its database, because the outcome of "
              + gid
              + " is unknown: let this service's token read its callers' transactions",
          e);
      changes.evictReloadable();
    } finally {
      waiting.remove(changes);
    }
  }

  @Override
  public void close() {
    waiters.shutdownNow();
  }
}
