package dev.handfast.event;

import dev.handfast.Handfast;
import dev.handfast.ProblemException;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.LocalTransaction;
import dev.handfast.internal.barrier.ProjectionRow;
import dev.handfast.internal.barrier.ProjectionRow.MismatchException;
import dev.handfast.service.Database;
import java.lang.System.Logger.Level;
import java.lang.reflect.UndeclaredThrowableException;
import java.sql.SQLException;
import java.sql.SQLTransientException;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import javax.sql.DataSource;

/**
 * Applies events to your tables, in the same local transaction in which it stores their position.
 * Any number of processes may run the same read model: each event is applied by one of them. After
 * {@link #start}, it retries a failure, and skips no event.
 */
public final class ReadModel extends EventConsumer {
  // How often progress is reported, and how long one request waits for events.
  private static final Duration TICK = Duration.ofSeconds(1);
  private static final Duration FIRST_PAUSE = Duration.ofMillis(20);
  private static final Set<Integer> REFUSALS = Set.of(400, 401, 403, 422);

  private final EventStore store;
  private final ProjectionRow row;
  private final EventFilter filter;
  private final DataSource source;
  private final Work work;

  private ReadModel(
      Handfast client, String name, EventFilter filter, Database database, Work work) {
    super(client, "read model " + name);
    if (!name.matches("[a-z][a-z0-9_]{0,47}")) {
      throw new IllegalArgumentException(
          "the name `" + name + "` must be up to 48 of a-z, 0-9 and _, and begin with a letter");
    }
    this.store = EventStore.forConsumer(client);
    this.row = new ProjectionRow(name);
    this.filter = Objects.requireNonNull(filter, "filter");
    this.source = database.dataSource();
    this.work = Objects.requireNonNull(work, "work");
  }

  /** Declares a read model, whose position is stored under its name. It does not connect yet. */
  public static ReadModel of(
      Handfast client, String name, EventFilter filter, Database database, Work work) {
    return new ReadModel(client, name, filter, database, work);
  }

  /**
   * Applies the events that exist now, in this thread, and returns the position. It may run beside
   * {@link #start}, for example to read your own writes. It does not retry a failure.
   */
  public long catchUp() throws SQLException {
    Cursor cursor = new Cursor();
    long last = cursor.open();
    try {
      // A store that was put back from a copy may end sooner.
      boolean hasMore = true;
      while (hasMore && cursor.position < last) {
        hasMore = cursor.advance(Duration.ZERO);
      }
    } catch (SQLException | RuntimeException e) {
      throw e;
    } catch (Exception e) {
      throw new UndeclaredThrowableException(e);
    }
    cursor.report(null);
    return cursor.position;
  }

  @Override
  public ReadModel start() {
    super.start();
    return this;
  }

  @Override
  Runnable prepare() throws SQLException {
    Cursor cursor = new Cursor();
    cursor.open();
    return () -> follow(cursor);
  }

  private void follow(Cursor cursor) {
    Backoff failing = null;
    while (!isStopping()) {
      try {
        if (failing != null) {
          cursor.open();
        }
        cursor.advance(TICK);
        failing = null;
        cursor.reportIfDue();
      } catch (MismatchException e) {
        cursor.report(reasonOf(e));
        throw e;
      } catch (Exception | Error e) {
        // The work may have left the thread interrupted, and no request would be sent.
        Thread.interrupted();
        LOG.log(Level.ERROR, this + " has failed after position " + cursor.position, e);
        cursor.report(reasonOf(e));
        if (!cursor.isApplying
            && e instanceof ProblemException p
            && REFUSALS.contains(p.status())) {
          throw p;
        }
        failing = failing == null ? new Backoff(FIRST_PAUSE, EventStore.FOREVER) : failing;
        failing.pause();
      }
    }
  }

  /** How far one thread has seen the read model come. */
  private final class Cursor {
    private long position;
    private int pageSize = EventStore.PAGE_EVENTS_MAX;
    private long reportDueNanos = System.nanoTime();
    private boolean isApplying;

    /** Reads the stored position, and returns the last one of the event store. */
    long open() throws SQLException {
      isApplying = false;
      position = row.open(source);
      long last = store.lastPosition();
      // To wait until the store has come so far would skip its first events.
      if (position > last) {
        throw mismatch("the node never had " + position + " events");
      }
      return last;
    }

    /** Applies a page, unless another process has done so. Returns false if there is none. */
    boolean advance(Duration wait) throws Exception {
      EventStore.Page page = read(wait);
      if (page.next() <= position) {
        return false;
      }
      // If this fails, single steps find the event, and apply all before it.
      int nextSize = Math.min(2 * pageSize, EventStore.PAGE_EVENTS_MAX);
      pageSize = 1;
      isApplying = true;
      try (LocalTransaction local = LocalTransaction.begin(source)) {
        long stored = row.lock(local.sql());
        if (stored == position) {
          apply(page, local);
          stored = page.next();
        }
        position = stored;
      }
      isApplying = false;
      pageSize = nextSize;
      return true;
    }

    private EventStore.Page read(Duration wait) {
      try {
        return store.page(filter, position, pageSize, wait);
      } catch (ProblemException e) {
        throw e.code().equals("no_such_position") ? mismatch(e.getMessage()) : e;
      }
    }

    private void apply(EventStore.Page page, LocalTransaction local) throws Exception {
      local.guard().addOpening(() -> lockAgain(local));
      local.commitAfter(
          connection -> {
            for (StoredEvent event : page.events()) {
              measure("read_model", row.name(), one -> work.run(connection, one), event);
            }
            return null;
          },
          nothing -> {
            local.seal();
            row.advance(local.sql(), position, page.next());
          });
    }

    private void lockAgain(LocalTransaction local) throws SQLException {
      if (row.lock(local.sql()) != position) {
        throw new SQLTransientException("another process has applied these events");
      }
    }

    private MismatchException mismatch(String why) {
      return new MismatchException(
          "%s is from another event store: empty its tables, and delete its row in"
                  .formatted(ReadModel.this)
              + " `handfast_projection` ("
              + why
              + ")");
    }

    void reportIfDue() {
      if (System.nanoTime() - reportDueNanos >= 0) {
        report(null);
      }
    }

    /** For {@code handfast projection ls}. It does not matter if this fails. */
    void report(String error) {
      reportDueNanos = System.nanoTime() + TICK.toNanos();
      Map<String, Object> progress =
          new HashMap<>(
              Map.of(
                  Wire.ProjectionProgress.VERSION,
                  1,
                  Wire.ProjectionProgress.POSITION,
                  position,
                  Wire.ProjectionProgress.LIVE,
                  true));
      if (error != null) {
        progress.put(Wire.ProjectionProgress.ERROR, error);
      }
      NodeRequest request = NodeRequest.of("PUT", "/v1/projections/" + row.name(), progress);
      store.transport.send(request.timeout(Transport.ONE_ROUND));
    }
  }
}
