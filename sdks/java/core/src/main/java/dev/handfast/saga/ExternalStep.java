package dev.handfast.saga;

import dev.handfast.Branch;
import dev.handfast.OnExhausted;
import dev.handfast.StepLimit;
import dev.handfast.internal.barrier.Barrier;
import dev.handfast.internal.barrier.ExternalAttempt;
import dev.handfast.internal.barrier.Settled;
import dev.handfast.internal.guesses.DroppedResult;
import dev.handfast.service.Database;
import dev.handfast.service.ServiceCall;
import java.io.Serializable;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/**
 * A step with any other effect than on the database, such as a charge. It runs at least once,
 * always with the same {@link SagaCall#key()}, and its undo runs whenever it may have begun, also
 * after its own refusal. Both run outside of any transaction.
 */
public final class ExternalStep<I, O> extends SagaFunction<I, O> {
  private final Action<I, O> action;
  private Undo<I, O> undo;
  private boolean undoTakesOutput;

  @FunctionalInterface
  public interface Action<I, O> {
    O run(SagaCall<I> call) throws Exception;
  }

  @FunctionalInterface
  public interface Undo<I, O> extends Serializable {
    /** Without an output, look for the effect by the key, and accept that there may be none. */
    void run(SagaCall<I> call, Optional<O> output) throws Exception;
  }

  ExternalStep(Saga<I> saga, String name, Class<O> type, Database database, Action<I, O> action) {
    super(saga, name, Branch.step(name, saga.resource), type, database);
    this.action = Objects.requireNonNull(action, "action");
  }

  public ExternalStep<I, O> undo(Undo<I, O> undo) {
    checkHasNoUndo();
    this.undo = DroppedResult.check(undo, name);
    undoName = FunctionNames.of(undo);
    undoTakesOutput = true;
    return this;
  }

  /** Sets an undo that needs no output. It looks for the effect by the key, and may find none. */
  public ExternalStep<I, O> undo(Effect<I> undo) {
    DroppedResult.check(undo, name);
    undo((call, output) -> undo.run(call));
    undoName = FunctionNames.of(undo);
    undoTakesOutput = false;
    return this;
  }

  /** As {@link #undo(Undo)}, with the name that operators see when it fails. */
  public ExternalStep<I, O> undo(String name, Undo<I, O> undo) {
    FunctionNames.check(name);
    undo(undo);
    undoName = name;
    return this;
  }

  /** As {@link #undo(Effect)}, with the name that operators see when it fails. */
  public ExternalStep<I, O> undo(String name, Effect<I> undo) {
    FunctionNames.check(name);
    undo(undo);
    undoName = name;
    return this;
  }

  /**
   * Sets after how long a worker interrupts the function or its undo. The default is 10 minutes.
   */
  public ExternalStep<I, O> timeout(Duration time) {
    timeout = checkTimeout(time);
    return this;
  }

  /** Gives the undo another {@link #timeout}. */
  public ExternalStep<I, O> undoTimeout(Duration time) {
    undoTimeout = checkTimeout(time);
    return this;
  }

  /**
   * Sets how many of its calls run at once in each worker: 1 to 4,096. Undos are not limited. For a
   * limit over all workers, use {@link #limit}.
   */
  public ExternalStep<I, O> concurrency(int calls) {
    setConcurrency(calls);
    return this;
  }

  /** Limits its calls over all workers and versions. */
  public ExternalStep<I, O> limit(StepLimit limit) {
    return with(branch -> branch.limit(limit));
  }

  /** Replaces {@link Saga#onExhausted} for this step. */
  public ExternalStep<I, O> onExhausted(OnExhausted choice) {
    return with(branch -> branch.onExhausted(choice));
  }

  /** Names the earlier branches whose outputs it reads. */
  public ExternalStep<I, O> needs(Output<?>... outputs) {
    addNeeds(outputs);
    return this;
  }

  /** Sets options of its branch, such as {@code branch -> branch.onlyIf("input.count > 1")}. */
  public ExternalStep<I, O> with(UnaryOperator<Branch> options) {
    addOptions(options);
    return this;
  }

  @Override
  boolean hasUndo() {
    return undo != null;
  }

  @Override
  boolean undoTakesOutput() {
    return undoTakesOutput;
  }

  @Override
  Settled answer(ServiceCall call, Barrier barrier, Supplier<SagaCall<I>> arguments)
      throws Exception {
    if (saga.runsInWorkers()) {
      // The node keeps the attempts apart, and runs the undo after a refusal.
      return answerDirectly(
          barrier,
          () -> {
            SagaCall<I> decoded = arguments.get();
            return call.kind().equals("do")
                ? runDo(decoded)
                : runUndo(decoded, decoded.ownOutput());
          });
    }
    Supplier<Callable<Settled>> decodedAction =
        () -> {
          SagaCall<I> decoded = arguments.get();
          return () -> runDo(decoded);
        };
    ExternalAttempt.Undo encodedUndo = output -> runUndo(arguments.get(), output);
    return new ExternalAttempt(barrier, call, decodedAction, hasUndo() ? encodedUndo : null)
        .settle();
  }

  private Settled runDo(SagaCall<I> call) throws Exception {
    return done(call.invoke("do", null, () -> action.run(call)), call);
  }

  private Settled runUndo(SagaCall<I> call, byte[] json) throws Exception {
    O output = undoTakesOutput ? outputIn(json, call) : null;
    return call.invoke(
        "undo",
        null,
        () -> {
          undo.run(call, Optional.ofNullable(output));
          return doneWithoutOutput();
        });
  }
}
