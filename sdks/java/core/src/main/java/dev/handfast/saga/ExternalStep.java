package dev.handfast.saga;

import dev.handfast.Branch;
import dev.handfast.internal.barrier.Barrier;
import dev.handfast.internal.barrier.ExternalAttempt;
import dev.handfast.internal.barrier.Settled;
import dev.handfast.service.Database;
import dev.handfast.service.ServiceCall;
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

  @FunctionalInterface
  public interface Action<I, O> {
    O run(SagaCall<I> call) throws Exception;
  }

  @FunctionalInterface
  public interface Undo<I, O> {
    /** Without an output, look for the effect by the key, and accept that there may be none. */
    void run(SagaCall<I> call, Optional<O> output) throws Exception;
  }

  ExternalStep(Saga<I> saga, String name, Class<O> type, Database database, Action<I, O> action) {
    super(saga, name, Branch.step(name, saga.resource), type, database);
    this.action = Objects.requireNonNull(action, "action");
  }

  public ExternalStep<I, O> undo(Undo<I, O> undo) {
    saga.checkNotServed();
    this.undo = Objects.requireNonNull(undo, "undo");
    return this;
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
  Settled answer(ServiceCall call, Barrier barrier, Supplier<SagaCall<I>> arguments)
      throws Exception {
    Supplier<Callable<Settled>> decodedAction =
        () -> {
          SagaCall<I> decoded = arguments.get();
          return () -> done(action.run(decoded), decoded.definition);
        };
    ExternalAttempt.Undo encodedUndo =
        output -> {
          undo.run(arguments.get(), Optional.ofNullable(outputIn(output, barrier.codec())));
          return doneWithoutOutput();
        };
    return new ExternalAttempt(barrier, call, decodedAction, hasUndo() ? encodedUndo : null)
        .settle();
  }
}
