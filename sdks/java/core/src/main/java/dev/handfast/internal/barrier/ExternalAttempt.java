package dev.handfast.internal.barrier;

import dev.handfast.internal.barrier.Settled.Verdict;
import dev.handfast.service.ServiceCall;
import java.lang.System.Logger.Level;
import java.sql.SQLException;
import java.util.concurrent.Callable;
import java.util.function.Supplier;

/**
 * One call of an external step. No rollback takes its effects back, so the undo runs whenever the
 * do may have begun, and after it.
 *
 * <p>The methods that get a row decide in a short transaction, and return what follows its commit.
 * The functions run only after that commit, under the {@link AttemptLease}.
 */
public final class ExternalAttempt {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  // The node has finished with a late attempt's step, so nobody else would repeat its undo.
  private static final long[] LATE_UNDO_PAUSES_MS = {100, 1000, 5000};

  private final Barrier barrier;
  private final ServiceCall call;
  private final Supplier<Callable<Settled>> action;
  private final Undo undo;
  private final AttemptLease lease;
  private boolean isInterrupted;
  // An earlier attempt may have had other types, and so its effect.
  private boolean wasTried;

  /** The undo of a step. It gets the answer of the do, or null if none is known. */
  public interface Undo {
    Settled run(byte[] output) throws Exception;
  }

  /**
   * Runs nothing yet.
   *
   * @param action decodes the call's body, which may refuse, and returns the do
   * @param undo null if the step has none
   */
  public ExternalAttempt(
      Barrier barrier, ServiceCall call, Supplier<Callable<Settled>> action, Undo undo) {
    this.barrier = barrier;
    this.call = call;
    this.action = action;
    this.undo = undo;
    this.lease = new AttemptLease(barrier.source(), call);
  }

  public Settled settle() throws Exception {
    try (lease) {
      return begin();
    } finally {
      if (isInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  private Settled begin() throws Exception {
    Callable<Settled> next =
        lease.decideUnlessBusy(call.kind().equals("undo") ? this::meetUndo : this::meetDo);
    return next == null ? Settled.of(Verdict.IN_PROGRESS) : next.call();
  }

  private Callable<Settled> meetDo(BarrierRow row, boolean isLeaseFree) throws SQLException {
    Settled recorded = row.meet("do");
    if (recorded != null && !awaitsUndo(row)) {
      return () -> recorded;
    } else if (!isLeaseFree) {
      return null;
    }
    if (recorded == null && !lease.isHeld(row)) {
      wasTried = row.noteAttempt();
    }
    lease.take(row);
    return recorded == null ? this::runDo : () -> undoBefore(recorded, null);
  }

  private Callable<Settled> meetUndo(BarrierRow row, boolean isLeaseFree) throws SQLException {
    if (row.hasEnded()) {
      Settled recorded = row.meet("undo");
      return () -> recorded;
    } else if (!isLeaseFree) {
      return null;
    }
    row.bar();
    lease.take(row);
    return () -> {
      try {
        return runUndo(row.output());
      } catch (RuntimeException e) {
        return barrier.refusalIn(e);
      }
    };
  }

  /** The node takes a refusal to mean that nothing is left, and may begin a fallback. */
  private boolean awaitsUndo(BarrierRow row) {
    return undo != null && row.isRefused() && !row.hasEnded();
  }

  private Settled runDo() throws Exception {
    Callable<Settled> function = null;
    Settled result;
    try {
      try {
        function = action.get();
        result = keepingInterrupt(function);
      } catch (RuntimeException e) {
        result = barrier.refusalIn(e);
      }
      Barrier.checkSize(result);
    } catch (Throwable failure) {
      try {
        endDo(null, function != null);
      } catch (Exception e) {
        failure.addSuppressed(e);
      }
      throw failure;
    }
    return endDo(result, function != null);
  }

  /** Takes null for a do that has failed. */
  private Settled endDo(Settled result, boolean hasRun) throws Exception {
    return lease.decide((row, isFree) -> meetEndOfDo(row, isFree, result, hasRun)).call();
  }

  private Callable<Settled> meetEndOfDo(
      BarrierRow row, boolean isLeaseFree, Settled result, boolean hasRun) throws SQLException {
    byte[] output = result != null && result.verdict() == Verdict.DONE ? result.answer() : null;
    if (hasRun && undo != null && !lease.isHeld(row) && row.hasBegun()) {
      // The lease may be that of an undo, which has looked for this attempt's effect too early.
      if (!isLeaseFree) {
        return null;
      } else if (row.hasEnded() || !row.isDone()) {
        row.reopen();
        lease.take(row);
        return () -> repair(output != null ? output : row.output());
      }
    }
    if (result != null && !row.hasBegun()) {
      row.record("do", result);
      if (!hasRun && !wasTried && lease.isHeld(row)) {
        row.endEmpty();
      }
    }
    Settled recorded = row.meet("do");
    if (result != null && awaitsUndo(row)) {
      return lease.isHeld(row) ? () -> undoBefore(recorded, output) : this::begin;
    }
    lease.release(row);
    return () -> recorded;
  }

  private Settled repair(byte[] output) throws Exception {
    String text = "an attempt at %s for %s has ended after its lease, so its undo runs again";
    LOG.log(Level.WARNING, text.formatted(call.path(), call.gid()));
    Settled late = Settled.of(Verdict.LATE);
    for (long pause : LATE_UNDO_PAUSES_MS) {
      try {
        return undoBefore(late, output);
      } catch (Exception e) {
        LOG.log(Level.ERROR, "the undo of a late attempt for " + call.gid() + " has failed", e);
      }
      Thread.sleep(pause);
      lease.decide(this::retake);
    }
    return undoBefore(late, output);
  }

  private Boolean retake(BarrierRow row, boolean isLeaseFree) throws SQLException {
    if (!isLeaseFree) {
      return null;
    }
    row.reopen();
    lease.take(row);
    return true;
  }

  /** A failure of the undo, also its refusal, must not pass for the refusal of the do. */
  private Settled undoBefore(Settled refusal, byte[] output) throws Exception {
    try {
      runUndo(output);
    } catch (RuntimeException e) {
      throw new IllegalStateException("the step is refused or late, and its undo has failed", e);
    }
    return refusal;
  }

  private Settled runUndo(byte[] output) throws Exception {
    Settled result;
    try {
      result = keepingInterrupt(() -> undo.run(output));
    } catch (Throwable failure) {
      try {
        lease.update(
            row -> {
              lease.release(row);
              return null;
            });
      } catch (SQLException | RuntimeException e) {
        failure.addSuppressed(e);
      }
      throw failure;
    }
    return lease.update(
        row -> {
          if (!row.hasEnded()) {
            row.record("undo", result);
          }
          return result;
        });
  }

  /** A pool gives no connection to an interrupted thread, and the result must be recorded. */
  private Settled keepingInterrupt(Callable<Settled> function) throws Exception {
    try {
      return function.call();
    } finally {
      isInterrupted |= Thread.interrupted();
    }
  }
}
