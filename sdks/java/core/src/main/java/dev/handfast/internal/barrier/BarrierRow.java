package dev.handfast.internal.barrier;

import static java.nio.charset.StandardCharsets.US_ASCII;

import dev.handfast.internal.barrier.Settled.Verdict;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Arrays;
import java.util.Set;

/** The row of one branch in {@code handfast_barrier}, which the transaction has locked. */
final class BarrierRow {
  /** How a lease begins, which is in {@code ended_answer} while {@code ended} is null. */
  static final String LEASE = "running ";

  // It has the place of a lease, and other transactions see it only after a partial commit.
  private static final byte[] UNFINISHED = "unfinished".getBytes(US_ASCII);
  // It is in `begun_answer` from an external step's first attempt until a result is recorded.
  private static final byte[] TRIED = "tried".getBytes(US_ASCII);
  private static final String NULL = "";
  private static final Set<String> BEGUN = Set.of(NULL, "done", "refused", "barred");
  private static final Set<String> ENDED = Set.of(NULL, "undone", "empty", "confirmed");

  private final SharedSql sql;
  private final String gid;
  private final String branch;
  private String begun = NULL;
  private String ended = NULL;
  private byte[] begunAnswer;
  private byte[] endedAnswer;

  private BarrierRow(SharedSql sql, String gid, String branch) {
    this.sql = sql;
    this.gid = gid;
    this.branch = branch;
  }

  /** Inserts or locks the row, and waits while another transaction works on it. */
  static BarrierRow claim(SharedSql sql, String gid, String branch, Duration keep)
      throws SQLException {
    BarrierRow row = new BarrierRow(sql, gid, branch);
    // The row ages only from the end of the run's waits, because an undo may need it then.
    long seen = System.currentTimeMillis() + keep.toMillis();
    if (!sql.isMysql()) {
      row.read("barrier.claim", gid, branch, seen);
    } else if (sql.count("barrier.claim", gid, branch, seen, seen) != 1) {
      // The count is 1 for an insert, and 2 for an update.
      row.read("barrier.read", gid, branch);
    }
    return row;
  }

  private void read(String name, Object... parameters) throws SQLException {
    try (var statement = sql.prepare(name, parameters);
        ResultSet found = statement.executeQuery()) {
      found.next();
      begun = state(found.getString(1), BEGUN);
      begunAnswer = found.getBytes(2);
      ended = state(found.getString(3), ENDED);
      endedAnswer = found.getBytes(4);
    }
  }

  private static String state(String column, Set<String> known) throws SQLException {
    if (column != null && !known.contains(column)) {
      throw new SQLException("the barrier's table has the unknown state `" + column + "`");
    }
    return column == null ? NULL : column;
  }

  /** Returns the answer of the do or try, or null unless that was done. */
  byte[] output() {
    return isDone() ? begunAnswer : null;
  }

  boolean hasBegun() {
    return !begun.equals(NULL);
  }

  boolean isDone() {
    return begun.equals("done");
  }

  boolean isRefused() {
    return begun.equals("refused");
  }

  boolean hasEnded() {
    return !ended.equals(NULL);
  }

  /** Settles a call that needs no work. Returns null if the work must run. */
  Settled meet(String kind) throws SQLException {
    return switch (kind) {
      case "do", "try" -> meetBeginning();
      case "ask" -> meetAsk();
      default -> meetEnd(kind.equals("confirm"));
    };
  }

  private Settled meetBeginning() {
    return switch (begun) {
      case "done" ->
          ended.equals("undone")
              ? Settled.of(Verdict.LATE)
              : new Settled(Verdict.DONE, begunAnswer);
      case "refused" -> new Settled(Verdict.REFUSED, begunAnswer);
      case "barred" -> Settled.of(Verdict.LATE);
      default -> null;
    };
  }

  private Settled meetAsk() throws SQLException {
    if (!hasBegun()) {
      bar();
      write(endedAnswer);
    }
    return Settled.of(isDone() ? Verdict.DONE : Verdict.REFUSED);
  }

  private Settled meetEnd(boolean isConfirm) throws SQLException {
    if (ended.equals(isConfirm ? "confirmed" : "undone")) {
      return new Settled(Verdict.DONE, endedAnswer);
    }
    if (hasEnded()) {
      boolean isEmpty = !isConfirm && ended.equals("empty");
      return Settled.of(isEmpty ? Verdict.EMPTY : Verdict.CONTRADICTED);
    }
    if (isDone()) {
      return null;
    }
    if (isConfirm) {
      return Settled.of(Verdict.MISSING);
    }
    endEmpty();
    return Settled.of(Verdict.EMPTY);
  }

  /** Stores that there is nothing to undo. */
  void endEmpty() throws SQLException {
    bar();
    ended = "empty";
    endedAnswer = null;
    write(null);
  }

  /** Stores the result of work that is done, or of a do or try that is refused. */
  void record(String kind, Settled result) throws SQLException {
    if (kind.equals("do") || kind.equals("try")) {
      begun = result.verdict() == Verdict.DONE ? "done" : "refused";
      begunAnswer = result.answer();
    } else {
      ended = kind.equals("confirm") ? "confirmed" : "undone";
      endedAnswer = result.answer();
    }
    write(endedAnswer);
  }

  /** With the next write, keeps a branch that has not begun from beginning later. */
  void bar() {
    if (!hasBegun()) {
      begun = "barred";
    }
  }

  /** With the next write, notes that a do may run. Returns whether one may have run before. */
  boolean noteAttempt() {
    boolean wasTried = begunAnswer != null;
    begunAnswer = TRIED;
    return wasTried;
  }

  /** With the next write, forgets that the branch was undone. */
  void reopen() {
    ended = NULL;
    endedAnswer = null;
  }

  /** Returns the lease of an external step's attempt, or null. */
  String lease() {
    String text = hasEnded() || endedAnswer == null ? "" : new String(endedAnswer, US_ASCII);
    return text.startsWith(LEASE) ? text : null;
  }

  /** Null removes the lease. */
  void writeLease(String lease) throws SQLException {
    endedAnswer = lease == null ? null : lease.getBytes(US_ASCII);
    write(endedAnswer);
  }

  /** Writes a mark that commits only if the work ends the transaction by itself. */
  void markUnfinished() throws SQLException {
    write(UNFINISHED);
  }

  /** Removes that mark. If it is missing, the work has been rolled back, and this throws. */
  void unmarkUnfinished() throws SQLException {
    try (var statement = sql.prepare("barrier.read", gid, branch);
        ResultSet found = statement.executeQuery()) {
      if (!found.next() || !Arrays.equals(found.getBytes(4), UNFINISHED)) {
        throw new SQLException("the work has rolled its transaction back: throw to do that");
      }
    }
    write(endedAnswer);
  }

  /** After a partial commit, another run would repeat that part, and an empty undo leave it. */
  void checkNotPartlyCommitted() throws SQLException {
    if (!hasEnded() && Arrays.equals(endedAnswer, UNFINISHED)) {
      throw new SQLException(
          "an earlier attempt has committed a part of its work by itself, as a procedure with"
              + " COMMIT does: remove that commit, take that part back, and set `ended_answer` to"
              + " NULL in `handfast_barrier` for the gid `%s` and the branch `%s`"
                  .formatted(gid, branch));
    }
  }

  private void write(byte[] lastColumn) throws SQLException {
    String beginning = hasBegun() ? begun : null;
    String end = hasEnded() ? ended : null;
    if (sql.count("barrier.write", beginning, begunAnswer, end, lastColumn, gid, branch) != 1) {
      throw new SQLException("the local transaction ended while the work ran");
    }
  }
}
