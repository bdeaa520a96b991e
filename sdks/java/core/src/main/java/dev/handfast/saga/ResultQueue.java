package dev.handfast.saga;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
import dev.handfast.internal.Wire;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Keeps the results of a worker until the node has settled them. */
final class ResultQueue {
  private static final int REPORT_BYTES_MAX = 512 << 10;
  private static final long SEND_AGAIN_MS = 100;

  private final WorkerRequests requests;
  private final Map<String, Entry> entries = new LinkedHashMap<>();
  private final CompletableFuture<Void> drained = new CompletableFuture<>();
  private boolean isDraining;

  private static final class Entry {
    final WorkerResult result;
    final int bytes;
    final long addedAtNanos = System.nanoTime();
    long dueAtNanos = addedAtNanos;
    // It was in a report that the node has rejected, perhaps because of another result.
    boolean goesAlone;
    boolean isLost;

    Entry(WorkerResult result) {
      this.result = result;
      this.bytes = result.bytes();
    }
  }

  ResultQueue(WorkerRequests requests) {
    this.requests = requests;
  }

  void add(WorkerResult result) {
    Entry entry = new Entry(result);
    synchronized (this) {
      entries.put(result.lease(), entry);
      notifyAll();
    }
  }

  /** The leases of results that are slow to settle. The others would only be answered as lost. */
  synchronized List<String> leasesToRenew() {
    long before = System.nanoTime() - TimeUnit.MILLISECONDS.toNanos(requests.leaseMs() / 10);
    return entries.values().stream()
        .filter(entry -> !entry.isLost && entry.addedAtNanos - before < 0)
        .map(entry -> entry.result.lease())
        .toList();
  }

  synchronized void markLost(String lease) {
    if (entries.containsKey(lease)) {
      entries.get(lease).isLost = true;
    }
  }

  synchronized int size() {
    return entries.size();
  }

  /** Completes when all results are settled. None may be added any more. */
  synchronized CompletableFuture<Void> drain() {
    isDraining = true;
    notifyAll();
    return drained;
  }

  /** Reports results until the queue is drained, or the thread is interrupted. */
  void reportUntilDrained() throws InterruptedException {
    try {
      for (List<Entry> batch = nextBatch(); !batch.isEmpty(); batch = nextBatch()) {
        Response response = requests.report(batch.stream().map(entry -> entry.result).toList());
        if (response.status() == 400 || response.status() == 413) {
          reject(batch, response);
          continue;
        }
        JsonObject body = requests.read(response);
        if (body != null) {
          settle(batch, Set.copyOf(body.texts(Wire.WorkerOrders.SEND_AGAIN)));
        }
      }
    } finally {
      drained.complete(null);
    }
  }

  /** Waits for results that are due. Returns none once the queue is drained. */
  private synchronized List<Entry> nextBatch() throws InterruptedException {
    List<Entry> batch = dueEntries();
    while (batch.isEmpty() && !(isDraining && entries.isEmpty())) {
      wait(entries.isEmpty() ? 0 : SEND_AGAIN_MS);
      batch = dueEntries();
    }
    return batch;
  }

  private List<Entry> dueEntries() {
    List<Entry> batch = new ArrayList<>();
    long now = System.nanoTime();
    long bytes = 0;
    for (Entry entry : entries.values()) {
      if (entry.dueAtNanos - now > 0) {
        continue;
      }
      bytes += entry.bytes;
      if (entry.goesAlone
          || bytes > REPORT_BYTES_MAX
          || batch.size() == WorkerRequests.LEASES_MAX) {
        return batch.isEmpty() ? List.of(entry) : batch;
      }
      batch.add(entry);
    }
    return batch;
  }

  private synchronized void settle(List<Entry> batch, Set<String> sendAgain) {
    for (Entry entry : batch) {
      if (sendAgain.contains(entry.result.lease())) {
        entry.dueAtNanos = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(SEND_AGAIN_MS);
      } else {
        entries.remove(entry.result.lease());
      }
    }
  }

  private synchronized void reject(List<Entry> batch, Response response) {
    if (batch.size() > 1) {
      batch.forEach(entry -> entry.goesAlone = true);
      return;
    }
    WorkerResult rejected = batch.get(0).result;
    entries.remove(rejected.lease());
    WorkerResult replacement = rejected.afterRejection(response.status(), response.why());
    if (replacement != null) {
      add(replacement);
    }
  }
}
