package dev.handfast.internal.barrier;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.Fence;
import dev.handfast.JsonCodec;
import dev.handfast.internal.Internals;
import dev.handfast.internal.barrier.Settled.Verdict;
import dev.handfast.lock.FencedOffException;
import dev.handfast.service.Refused;
import dev.handfast.service.ServiceCall;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientException;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;

/**
 * Makes a local transaction safe against calls that arrive twice, too late or in the wrong order.
 * It writes a row for the branch in the same transaction as the work, so the row exists if and only
 * if the work was done.
 *
 * @param source null for a function in a worker that has no database, and so only makes answers
 * @param isolation the level of the work, as a constant of {@link Connection}
 */
public record Barrier(DataSource source, JsonCodec codec, int isolation) {
  private static final int ANSWER_BYTES_MAX = 64 << 10;
  // The branch that stands for the local transaction of an outbox.
  private static final String LOCAL_BRANCH = "local";
  private static final int CAUSES_MAX = 32;

  /** Work in the barrier's transaction. */
  public interface Work {
    /**
     * @param begunAnswer the answer of the branch's do or try, or null unless that was done
     * @return makes the result, once an ORM has flushed and so has filled in generated values
     */
    Callable<Settled> run(Connection connection, byte[] begunAnswer) throws Exception;
  }

  /** What the barrier needs to know of a call. */
  private record Claim(String gid, String branch, String kind, Duration keep) {}

  /** Keeps the pool's isolation level. */
  public Barrier(DataSource source, JsonCodec codec) {
    this(source, codec, Connection.TRANSACTION_NONE);
  }

  /** Whether the table can be read. It throws only if there is no connection. */
  public static boolean isInstalled(DataSource source) throws SQLException {
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      try {
        local.sql().execute("SELECT 1 FROM handfast_barrier WHERE 1 = 0");
        return true;
      } catch (SQLException e) {
        return false;
      }
    }
  }

  /** Runs the work if the call is the first of its kind and is not too late, and commits. */
  public Settled settle(ServiceCall call, Fence fenceOrNull, Work work) throws Exception {
    Claim claim = new Claim(call.gid(), call.branch(), call.kind(), call.keep());
    return settle(claim, fenceOrNull, work, true);
  }

  /** Runs work that cannot be refused, unless it has committed before, and returns its answer. */
  public byte[] runOnce(String gid, String branch, Work work) throws Exception {
    Settled settled = settle(new Claim(gid, branch, "do", Duration.ZERO), null, work, false);
    if (settled.verdict() != Verdict.DONE) {
      throw new SQLException("the barrier has refused or barred `" + branch + "` of " + gid);
    }
    return settled.answer();
  }

  private Settled settle(Claim call, Fence fenceOrNull, Work work, boolean mayRefuse)
      throws Exception {
    Settled refusal;
    try (LocalTransaction local = LocalTransaction.begin(source, isolation)) {
      BarrierRow row = claim(local, call);
      Settled known = row.meet(call.kind());
      if (known != null) {
        local.commit();
        return known;
      }
      local.guard().addOpening(() -> claimAgain(local, call, row));
      try {
        // Behind the barrier, so that a repeated call gets its answer whoever holds the lock.
        if (fenceOrNull != null) {
          FenceGuard.pass(local.sql(), fenceOrNull);
          local.guard().addOpening(() -> FenceGuard.pass(local.sql(), fenceOrNull));
        }
        if (local.sql().isMysql()) {
          // MySQL refuses a commit only in an XA transaction, which clusters and proxies lack.
          local.guard().beforeUnseenSql(row::markUnfinished);
        }
        AtomicReference<Settled> result = new AtomicReference<>();
        local.commitAfter(
            connection -> work.run(connection, row.output()),
            answer -> {
              Settled settled = answer.call();
              checkNoConflict(local, null);
              result.set(record(local, row, call, settled));
            });
        return result.get();
      } catch (RuntimeException e) {
        if (!mayRefuse) {
          throw e;
        }
        refusal = refusalIn(e);
        // Work that has ignored the loss of its transaction may have refused because of that.
        checkNoConflict(local, e);
      }
    }
    return isBeginning(call) ? recordRefusal(call, refusal) : refusal;
  }

  /** After a savepoint, the transaction would go on without the statement that has failed. */
  private static void checkNoConflict(LocalTransaction local, Exception cause) throws SQLException {
    local.seal();
    if (local.guard().hasConflict()) {
      throw new SQLTransientException(
          "the work has caught a deadlock or a serialization failure, so it runs again", cause);
    }
  }

  /**
   * A refusal has a transaction of its own, because a savepoint would keep InnoDB's row locks while
   * a framework's callbacks for the rollback run. The refused work has left nothing, so a call that
   * comes between the two transactions simply counts as the first.
   */
  private Settled recordRefusal(Claim call, Settled refusal) throws SQLException {
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      BarrierRow row = claim(local, call);
      Settled known = row.meet(call.kind());
      Settled result = known != null ? known : record(local, row, call, refusal);
      local.commit();
      return result;
    }
  }

  private static BarrierRow claim(LocalTransaction local, Claim call) throws SQLException {
    BarrierRow row = BarrierRow.claim(local.sql(), call.gid(), call.branch(), call.keep());
    row.checkNotPartlyCommitted();
    return row;
  }

  private static void claimAgain(LocalTransaction local, Claim call, BarrierRow first)
      throws SQLException {
    BarrierRow row = claim(local, call);
    if (row.meet(call.kind()) != null || !Arrays.equals(row.output(), first.output())) {
      throw new SQLTransientException("another call of the branch has come first");
    }
  }

  private static boolean isBeginning(Claim call) {
    return call.kind().equals("do") || call.kind().equals("try");
  }

  /** Returns the refusal, which a framework may have wrapped, or throws the exception again. */
  public Settled refusalIn(RuntimeException thrown) {
    Throwable cause = thrown;
    for (int depth = 0; cause != null && depth < CAUSES_MAX; depth++, cause = cause.getCause()) {
      if (cause instanceof Refused refused) {
        return answer(Verdict.REFUSED, refused.body());
      } else if (cause instanceof FencedOffException old) {
        return answer(Verdict.REFUSED, Map.of("code", "fenced_off", "detail", old.getMessage()));
      }
    }
    throw thrown;
  }

  public Settled answer(Verdict verdict, Object body) {
    return new Settled(verdict, Internals.get().plainJson(codec, body).getBytes(UTF_8));
  }

  static void checkSize(Settled result) {
    if (result.answer() != null && result.answer().length > ANSWER_BYTES_MAX) {
      throw new IllegalStateException(
          "the answer has " + result.answer().length + " bytes, more than " + ANSWER_BYTES_MAX);
    }
  }

  private static Settled record(LocalTransaction local, BarrierRow row, Claim call, Settled result)
      throws SQLException {
    local.seal();
    checkSize(result);
    if (local.sql().isMysql() && local.guard().hasPrecaution()) {
      row.unmarkUnfinished();
    }
    // Other refusals are not recorded, because what follows the decision must succeed in the end.
    if (result.verdict() == Verdict.DONE
        || (result.verdict() == Verdict.REFUSED && isBeginning(call))) {
      row.record(call.kind(), result);
    } else {
      local.checkNotFailed();
    }
    return result;
  }

  /**
   * Marks the local transaction of an outbox. Returns false if the gid has its mark or is barred.
   */
  public static boolean mark(LocalTransaction local, String gid) throws SQLException {
    BarrierRow row = BarrierRow.claim(local.sql(), gid, LOCAL_BRANCH, Duration.ZERO);
    boolean isFirst = row.meet("do") == null;
    if (isFirst) {
      row.record("do", Settled.of(Verdict.DONE));
    }
    return isFirst;
  }

  /** Waits for the local transaction of an outbox. If that has not committed, it never will. */
  public static boolean hasCommitted(DataSource source, String gid) throws SQLException {
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      Settled result = BarrierRow.claim(local.sql(), gid, LOCAL_BRANCH, Duration.ZERO).meet("ask");
      local.commit();
      return result.verdict() == Verdict.DONE;
    }
  }
}
