package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.BarrierKeys;
import dev.handfast.internal.barrier.BarrierKeys.Cursor;
import dev.handfast.internal.barrier.BarrierKeys.Key;
import dev.handfast.service.Database;
import java.lang.System.Logger.Level;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;

/**
 * Blanks the outputs in the barrier's rows of a worker's steps, once the node says that their runs
 * have ended, because outputs often have personal data. The rows stay for two more weeks, so that a
 * node that is restored from a backup repeats no step.
 */
final class OldRows {
  static final Duration BLANK_AFTER = Duration.ofDays(3);

  private static final System.Logger LOG = System.getLogger("dev.handfast");
  // The node's limit for one request. So few rows are also changed without a long lock.
  private static final int BATCH_ROWS = 200;
  // The `seen_ms` of a blanked row is this plus the time of its blanking.
  private static final long BLANKED_BASE_MS = 1_000_000_000_000_000L;
  // The node relies on this time when it lets a run continue after a restore.
  private static final long BLANKED_ROWS_KEPT_MS = Duration.ofDays(14).toMillis();
  private static final long BETWEEN_BATCHES_MS = 50;
  // An output outlives its time by at most a quarter.
  private static final int PASSES_PER_PERIOD = 4;
  private static final long BETWEEN_PASSES_MS_MIN = 1000;
  // After a failure, and after the start, so that a worker that keeps crashing reads no table.
  private static final long SHORT_PAUSE_MS = 60_000;

  private final Transport transport;
  private final long afterMs;

  private final Map<Table, Set<String>> sagasByTable = new HashMap<>();
  private final CountDownLatch stopped = new CountDownLatch(1);

  /** The rows that the functions of one resource of workers have in one database. */
  private record Table(String resource, DataSource source) {}

  private enum Purpose {
    BLANK,
    DELETE
  }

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
    if (sagasByTable.isEmpty()) {
      return;
    }
    end.whenComplete((nothing, failure) -> stopped.countDown());
    WorkerThreads.named("old-rows").newThread(this::keepRemoving).start();
  }

  private void keepRemoving() {
    long pauseMs = Math.min(afterMs / PASSES_PER_PERIOD, SHORT_PAUSE_MS);
    while (goesOnAfter(pauseMs)) {
      pauseMs = afterMs / PASSES_PER_PERIOD;
      for (Table table : sagasByTable.keySet()) {
        try {
          pauseMs = Math.min(pauseMs, passOver(table, Purpose.BLANK) / PASSES_PER_PERIOD);
          passOver(table, Purpose.DELETE);
        } catch (SQLException | RuntimeException e) {
          if (stopped.getCount() > 0) {
            LOG.log(Level.WARNING, "the barrier's old outputs or rows stay: " + e.getMessage());
          }
          pauseMs = Math.min(pauseMs, SHORT_PAUSE_MS);
        }
      }
      pauseMs = Math.max(pauseMs, BETWEEN_PASSES_MS_MIN);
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

  /** Returns the time after which the node lets rows be blanked, in milliseconds. */
  private long passOver(Table table, Purpose purpose) throws SQLException {
    boolean blanks = purpose == Purpose.BLANK;
    long untilMs = blanks ? BLANKED_BASE_MS : blankedNow() - BLANKED_ROWS_KEPT_MS;
    var last = new Cursor(blanks ? 0 : BLANKED_BASE_MS, new Key("", ""));
    while (goesOnAfter(BETWEEN_BATCHES_MS)) {
      List<Cursor> rows = BarrierKeys.after(table.source(), last, untilMs, BATCH_ROWS);
      JsonObject ended = askNode(table, purpose, rows);
      List<Key> keys =
          ended.objects(Wire.EndedSteps.ROWS).stream()
              .map(row -> new Key(row.text(Wire.BarrierRow.GID), row.text(Wire.BarrierRow.BRANCH)))
              .toList();
      if (blanks) {
        BarrierKeys.blank(table.source(), keys, blankedNow());
      } else {
        BarrierKeys.remove(table.source(), keys);
      }
      if (rows.size() < BATCH_ROWS) {
        return ended.number(Wire.EndedSteps.ENDED_FOR_MS);
      }
      last = rows.getLast();
    }
    return afterMs;
  }

  /** Returns the {@code seen_ms} of a row that is blanked now. */
  private static long blankedNow() {
    return BLANKED_BASE_MS + System.currentTimeMillis();
  }

  private JsonObject askNode(Table table, Purpose purpose, List<Cursor> rows) {
    List<Map<String, String>> keys =
        rows.stream()
            .map(Cursor::key)
            .map(
                row -> Map.of(Wire.BarrierRow.GID, row.gid(), Wire.BarrierRow.BRANCH, row.branch()))
            .toList();
    Map<String, Object> query =
        Map.of(
            Wire.EndedStepsQuery.PURPOSE,
            purpose.name().toLowerCase(Locale.ROOT),
            Wire.EndedStepsQuery.SAGAS,
            List.copyOf(sagasByTable.get(table)),
            Wire.EndedStepsQuery.ENDED_FOR_MS,
            afterMs,
            Wire.EndedStepsQuery.ROWS,
            keys);
    String path = "/v1/workers/" + Transport.escape(table.resource()) + "/ended-steps";
    Response response = transport.send(NodeRequest.of("POST", path, query));
    // As for a GET, a failure leaves no outcome open.
    return Internals.get().decode(response, "GET");
  }
}
