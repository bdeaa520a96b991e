package dev.handfast.saga;

import dev.handfast.Branch;
import dev.handfast.JsonCodec;
import dev.handfast.internal.Internals;
import dev.handfast.internal.guesses.DroppedResult;
import dev.handfast.service.Database;
import java.io.Serializable;
import java.sql.Connection;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;

/**
 * A wait whose signal must not be lost, such as a payment. Its undo runs for each {@link Branch#id}
 * that the run does not use: a late signal, a second one, and one of a run that skips the wait or
 * aborts.
 *
 * <p>The undo runs as a {@link Delivery} does, with a {@link SagaCall#key()} for each id, and
 * perhaps long after the run has ended. So it gets no output of another branch.
 *
 * @param <O> the type of the signal's data
 */
public final class Wait<I, O> extends Output<O> {
  private final Saga<I> saga;
  private final Branch branch;

  /** The node calls the undo as a delivery with the wait's name. It is null without an undo. */
  Delivery<I> delivery;

  @FunctionalInterface
  public interface Undo<I, O> extends Serializable {
    void run(SagaCall<I> call, O signal) throws Exception;
  }

  @FunctionalInterface
  public interface TransactionUndo<I, O> extends Serializable {
    void run(Connection connection, SagaCall<I> call, O signal) throws Exception;
  }

  Wait(Saga<I> saga, Branch branch, Class<O> type) {
    super(Objects.requireNonNull(type, "type"));
    this.saga = saga;
    this.branch = Objects.requireNonNull(branch, "branch");
  }

  /** Sets an undo that runs at least once for each id. It needs workers. */
  public Wait<I, O> undo(Undo<I, O> undo) {
    return setUndo(undo, null, (connection, call, signal) -> undo.run(call, signal));
  }

  /** Sets an undo that takes effect exactly once for each id in its database. */
  public Wait<I, O> undo(Database database, TransactionUndo<I, O> undo) {
    return setUndo(undo, Objects.requireNonNull(database, "database"), undo);
  }

  /** As {@link #undo(Undo)}, with the name that operators see when it fails. */
  public Wait<I, O> undo(String name, Undo<I, O> undo) {
    FunctionNames.check(name);
    undo(undo).delivery.doName = name;
    return this;
  }

  /** As {@link #undo(Database, TransactionUndo)}, with the name that operators see. */
  public Wait<I, O> undo(String name, Database database, TransactionUndo<I, O> undo) {
    FunctionNames.check(name);
    undo(database, undo).delivery.doName = name;
    return this;
  }

  private Wait<I, O> setUndo(Serializable given, Database database, TransactionUndo<I, O> undo) {
    saga.checkNotServed();
    DroppedResult.check(given, name());
    if (delivery != null) {
      throw new IllegalArgumentException("`" + name() + "` has an undo already: do both in one");
    }
    Delivery.Action<I> action =
        (connection, call) -> undo.run(connection, call, call.findOutput(this).orElse(null));
    delivery = new Delivery<>(saga, Branch.delivery(name(), saga.resource), database, action);
    delivery.needs(this).doName = FunctionNames.of(given);
    return this;
  }

  /** Sets after how long a worker interrupts the undo. The default is 10 minutes. */
  public Wait<I, O> undoTimeout(Duration time) {
    requireUndo("undoTimeout").timeout(time);
    return this;
  }

  /** As {@link Delivery#concurrency}, for the undo. */
  public Wait<I, O> concurrency(int calls) {
    requireUndo("concurrency").concurrency(calls);
    return this;
  }

  /** As {@link TransactionStep#isolation}, for an undo that has a database. */
  public Wait<I, O> isolation(int level) {
    requireUndo("isolation").isolation(level);
    return this;
  }

  private Delivery<I> requireUndo(String option) {
    if (delivery == null) {
      throw new IllegalArgumentException(
          "the " + option + " of `" + name() + "` is for its undo: set the undo first");
    }
    return delivery;
  }

  @Override
  public String name() {
    return branch.name();
  }

  @Override
  Map<String, Object> fields(JsonCodec codec) {
    return Internals.get().encode(branch, codec, true);
  }
}
