package dev.handfast.saga;

import dev.handfast.Branch;
import dev.handfast.OnExhausted;
import dev.handfast.StepLimit;
import dev.handfast.internal.barrier.Barrier;
import dev.handfast.internal.barrier.Settled;
import dev.handfast.internal.guesses.DroppedResult;
import dev.handfast.service.Database;
import dev.handfast.service.ServiceCall;
import java.io.Serializable;
import java.sql.Connection;
import java.time.Duration;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/**
 * A step that changes one database and nothing else. It commits together with the barrier, so it
 * takes effect exactly once, and its undo runs only if it has.
 */
public final class TransactionStep<I, O> extends SagaFunction<I, O> {
  private final Action<I, O> action;
  private Undo<I, O> undo;

  @FunctionalInterface
  public interface Action<I, O> {
    O run(Connection connection, SagaCall<I> call) throws Exception;
  }

  @FunctionalInterface
  public interface Undo<I, O> extends Serializable {
    void run(Connection connection, SagaCall<I> call, O output) throws Exception;
  }

  TransactionStep(
      Saga<I> saga, String name, Class<O> type, Database database, Action<I, O> action) {
    super(saga, name, Branch.step(name, saga.resource), type, database);
    this.action = Objects.requireNonNull(action, "action");
  }

  public TransactionStep<I, O> undo(Undo<I, O> undo) {
    checkHasNoUndo();
    this.undo = DroppedResult.check(undo, name);
    undoName = FunctionNames.of(undo);
    return this;
  }

  /** As {@link #undo(Undo)}, with the name that operators see when it fails. */
  public TransactionStep<I, O> undo(String name, Undo<I, O> undo) {
    FunctionNames.check(name);
    undo(undo);
    undoName = name;
    return this;
  }

  /**
   * Sets after how long a worker interrupts the function or its undo. The default is 10 minutes.
   */
  public TransactionStep<I, O> timeout(Duration time) {
    timeout = checkTimeout(time);
    return this;
  }

  /** Gives the undo another {@link #timeout}. */
  public TransactionStep<I, O> undoTimeout(Duration time) {
    undoTimeout = checkTimeout(time);
    return this;
  }

  /**
   * Sets how many of its calls run at once in each worker: 1 to 4,096. Undos are not limited. For a
   * limit over all workers, use {@link #limit}.
   */
  public TransactionStep<I, O> concurrency(int calls) {
    setConcurrency(calls);
    return this;
  }

  /**
   * Sets the isolation level of the step and its undo, such as {@link
   * Connection#TRANSACTION_SERIALIZABLE}. The default is the pool's. A conflict fails the attempt,
   * and the node retries.
   */
  public TransactionStep<I, O> isolation(int level) {
    setIsolation(level);
    return this;
  }

  /** Limits its calls over all workers and versions. */
  public TransactionStep<I, O> limit(StepLimit limit) {
    return with(branch -> branch.limit(limit));
  }

  /** Replaces {@link Saga#onExhausted} for this step. */
  public TransactionStep<I, O> onExhausted(OnExhausted choice) {
    return with(branch -> branch.onExhausted(choice));
  }

  /** Names the earlier branches whose outputs it reads. */
  public TransactionStep<I, O> needs(Output<?>... outputs) {
    addNeeds(outputs);
    return this;
  }

  /** Sets options of its branch, such as {@code branch -> branch.onlyIf("input.count > 1")}. */
  public TransactionStep<I, O> with(UnaryOperator<Branch> options) {
    addOptions(options);
    return this;
  }

  @Override
  boolean hasUndo() {
    return undo != null;
  }

  @Override
  Settled answer(ServiceCall call, Barrier barrier, Supplier<SagaCall<I>> arguments)
      throws Exception {
    return barrier.settle(
        call,
        null,
        (connection, begunAnswer) -> {
          SagaCall<I> decoded = arguments.get();
          if (call.kind().equals("undo")) {
            O output = outputIn(begunAnswer, decoded);
            return decoded.invoke(
                "undo",
                connection,
                () -> {
                  undo.run(connection, decoded, output);
                  return SagaFunction::doneWithoutOutput;
                });
          }
          O output = decoded.invoke("do", connection, () -> action.run(connection, decoded));
          return () -> done(output, decoded);
        });
  }
}
