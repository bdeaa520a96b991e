package dev.handfast.internal.barrier;

import dev.handfast.internal.Backoff;
import dev.handfast.internal.jdbc.SqlErrors;
import dev.handfast.service.ServiceCall;
import java.lang.System.Logger.Level;
import java.sql.SQLException;
import java.time.Duration;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import javax.sql.DataSource;

/**
 * Keeps the attempts of an external step apart, while none of them holds a connection. The lease is
 * a text in the barrier's row, which its holder changes every second. No clocks are compared.
 */
final class AttemptLease implements AutoCloseable {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final long READ_EVERY_MS = 250;
  // That is 6 s. Reads are counted, because a database that stalls also stalls the renewals.
  private static final int READS_UNTIL_DEAD = 24;
  private static final Duration RETRY_WITHIN = Duration.ofSeconds(5);
  private static final Executor IN_A_SECOND =
      CompletableFuture.delayedExecutor(
          1, TimeUnit.SECONDS, Executors.newCachedThreadPool(AttemptLease::renewalThread));

  private final DataSource source;
  private final ServiceCall call;
  private final String prefix =
      BarrierRow.LEASE + UUID.randomUUID().toString().replace("-", "") + " ";
  private final AtomicLong count = new AtomicLong();
  private boolean wasTaken;
  private volatile boolean isClosed;

  /** Reads and changes the locked row. It runs again if its transaction fails. */
  interface RowWork<T> {
    T run(BarrierRow row) throws SQLException;
  }

  /** As {@link RowWork}, but returns null to wait until no other living attempt has the lease. */
  interface Decision<T> {
    T make(BarrierRow row, boolean isLeaseFree) throws SQLException;
  }

  private record Reading<T>(T decision, String lease) {}

  AttemptLease(DataSource source, ServiceCall call) {
    this.source = source;
    this.call = call;
  }

  private static Thread renewalThread(Runnable task) {
    Thread thread = new Thread(task, "handfast-step-lease");
    thread.setDaemon(true);
    return thread;
  }

  boolean isHeld(BarrierRow row) {
    return row.lease() != null && row.lease().startsWith(prefix);
  }

  /** Writes this attempt's lease, and renews it until {@link #close}. */
  void take(BarrierRow row) throws SQLException {
    row.writeLease(prefix + count.incrementAndGet());
    if (!wasTaken) {
      wasTaken = true;
      IN_A_SECOND.execute(this::renew);
    }
  }

  /** Removes the lease, unless another attempt has taken it over. */
  void release(BarrierRow row) throws SQLException {
    if (isHeld(row)) {
      row.writeLease(null);
    }
  }

  private void renew() {
    if (isClosed) {
      return;
    }
    try {
      updateOnce(
          row -> {
            if (isHeld(row) && !isClosed) {
              row.writeLease(prefix + count.incrementAndGet());
            }
            return null;
          });
    } catch (SQLException | RuntimeException e) {
      LOG.log(Level.WARNING, "the lease of a step of " + call.gid() + " was not renewed: " + e);
    }
    IN_A_SECOND.execute(this::renew);
  }

  /** Returns the decision, or null as soon as the lease's holder has shown that it lives. */
  <T> T decideUnlessBusy(Decision<T> decision) throws SQLException, InterruptedException {
    return decide(decision, false);
  }

  /** Returns the decision, however long the lease's holder lives. */
  <T> T decide(Decision<T> decision) throws SQLException, InterruptedException {
    return decide(decision, true);
  }

  private <T> T decide(Decision<T> decision, boolean outlastsHolder)
      throws SQLException, InterruptedException {
    String watched = null;
    for (int reads = 1; ; reads++) {
      String dead = reads > READS_UNTIL_DEAD ? watched : null;
      Reading<T> reading =
          update(
              row -> {
                String lease = row.lease();
                boolean isFree = lease == null || lease.equals(dead) || isHeld(row);
                return new Reading<>(decision.make(row, isFree), lease);
              });
      if (reading.decision() != null) {
        return reading.decision();
      } else if (!reading.lease().equals(watched)) {
        if (watched != null && !outlastsHolder) {
          return null;
        }
        watched = reading.lease();
        reads = 1;
      }
      Thread.sleep(READ_EVERY_MS);
    }
  }

  /**
   * Runs the work in a short transaction. Once a function may have run, each failure is retried, so
   * that its result is not lost with one connection.
   */
  <T> T update(RowWork<T> work) throws SQLException {
    Backoff backoff = new Backoff(Duration.ofMillis(20), RETRY_WITHIN);
    while (true) {
      try {
        return updateOnce(work);
      } catch (SQLException | RuntimeException e) {
        // At a high isolation level, a read conflicts with the holder's renewal.
        if (!(wasTaken || SqlErrors.isConflict(e)) || !backoff.pause()) {
          throw e;
        }
      }
    }
  }

  private <T> T updateOnce(RowWork<T> work) throws SQLException {
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      T result = work.run(BarrierRow.claim(local.sql(), call.gid(), call.branch(), call.keep()));
      local.commit();
      return result;
    }
  }

  /** Stops the renewals. A lease that is still in the row then expires. */
  @Override
  public void close() {
    isClosed = true;
  }
}
