package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.internal.Internals;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.BarrierKeys;
import dev.handfast.internal.barrier.BarrierKeys.Key;
import dev.handfast.service.Database;
import java.lang.System.Logger.Level;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;

/**
 * Removes the barrier's rows of a worker's steps, once the node says that their runs have ended.
 * The rows hold the steps' outputs, and those often have personal data.
 */
final class OldRows {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  // The node's limit for one request. So few rows are also deleted without a long lock.
  private static final int BATCH_ROWS = 200;
  private static final long BETWEEN_BATCHES_MS = 50;
  // A row outlives its time by at most a quarter.
  private static final int PASSES_PER_PERIOD = 4;
  private static final long BETWEEN_PASSES_MS_MIN = 1000;
  private static final long AFTER_FAILURE_MS_MAX = 60_000;

  private final Transport transport;
  private final long afterMs;

  private final Map<Table, Set<String>> sagasByTable = new HashMap<>();
  private final CountDownLatch stopped = new CountDownLatch(1);

  /** The rows that the functions of one resource of workers have in one database. */
  private record Table(String resource, DataSource source) {}

  OldRows(Handfast client, Collection<Definition> definitions, Duration after) {
    this.transport = Internals.get().transport(client);
    this.afterMs = after.toMillis();
    for (Definition definition : definitions) {
      for (Database database : definition.barrierDatabases().toList()) {
        var table = new Table(definition.saga().resource, database.dataSource());
        sagasByTable.computeIfAbsent(table, key -> new TreeSet<>()).add(definition.saga().name());
      }
    }
  }

  /** Returns at once, and works in a thread of its own. */
  void removeUntil(CompletableFuture<Void> end) {
    end.whenComplete((nothing, failure) -> stopped.countDown());
    WorkerThreads.named("old-rows").newThread(this::keepRemoving).start();
  }

  private void keepRemoving() {
    for (long pauseMs = 0; goesOnAfter(pauseMs); ) {
      pauseMs = Math.max(afterMs / PASSES_PER_PERIOD, BETWEEN_PASSES_MS_MIN);
      for (Table table : sagasByTable.keySet()) {
        try {
          removeEnded(table);
        } catch (SQLException | RuntimeException e) {
          if (stopped.getCount() > 0) {
            LOG.log(Level.WARNING, "the barrier's old rows are not removed: " + e.getMessage());
          }
          pauseMs = Math.min(pauseMs, AFTER_FAILURE_MS_MAX);
        }
      }
    }
  }

  private boolean goesOnAfter(long pauseMs) {
    try {
      return !stopped.await(pauseMs, TimeUnit.MILLISECONDS);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      return false;
    }
  }

  /** Makes one pass over a table. */
  private void removeEnded(Table table) throws SQLException {
    for (String lastGid = ""; goesOnAfter(BETWEEN_BATCHES_MS); ) {
      List<Key> rows = BarrierKeys.after(table.source(), lastGid, BATCH_ROWS);
      if (rows.isEmpty()) {
        return;
      }
      // The last gid may have further rows, so it begins the next batch, unless it is alone.
      String cut = rows.get(rows.size() - 1).gid();
      if (rows.size() == BATCH_ROWS && !rows.get(0).gid().equals(cut)) {
        rows = rows.stream().filter(row -> !row.gid().equals(cut)).toList();
      }
      lastGid = rows.get(rows.size() - 1).gid();
      BarrierKeys.remove(table.source(), ended(table, rows));
    }
  }

  private List<Key> ended(Table table, List<Key> rows) {
    List<Map<String, String>> keys =
        rows.stream()
            .map(
                row -> Map.of(Wire.BarrierRow.GID, row.gid(), Wire.BarrierRow.BRANCH, row.branch()))
            .toList();
    Map<String, Object> query =
        Map.of(
            Wire.EndedStepsQuery.SAGAS, List.copyOf(sagasByTable.get(table)),
            Wire.EndedStepsQuery.ENDED_FOR_MS, afterMs,
            Wire.EndedStepsQuery.ROWS, keys);
    String path = "/v1/workers/" + Transport.escape(table.resource()) + "/ended-steps";
    Response response = transport.send(NodeRequest.of("POST", path, query));
    // As for a GET, a failure leaves no outcome open.
    return Internals.get().decode(response, "GET").objects(Wire.EndedSteps.ROWS).stream()
        .map(row -> new Key(row.text(Wire.BarrierRow.GID), row.text(Wire.BarrierRow.BRANCH)))
        .toList();
  }
}
