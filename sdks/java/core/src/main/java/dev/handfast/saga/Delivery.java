package dev.handfast.saga;

import dev.handfast.Branch;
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
 * A function that runs after a saga's decision. It takes effect exactly once in its database, and
 * at least once elsewhere.
 */
public final class Delivery<I> extends SagaFunction<I, Void> {
  private final Action<I> action;

  @FunctionalInterface
  public interface Action<I> extends Serializable {
    void run(Connection connection, SagaCall<I> call) throws Exception;
  }

  Delivery(Saga<I> saga, Branch plain, Database database, Action<I> action) {
    super(saga, plain.name(), plain, Void.class, database);
    this.action = DroppedResult.check(action, plain.name());
  }

  static <I> Delivery<I> inDatabase(
      Saga<I> saga, Branch plain, Database database, Action<I> action) {
    return new Delivery<>(saga, plain, Objects.requireNonNull(database, "database"), action);
  }

  static <I> Delivery<I> withoutDatabase(Saga<I> saga, Branch plain, Effect<I> action) {
    DroppedResult.check(action, plain.name());
    return new Delivery<>(saga, plain, null, (connection, call) -> action.run(call));
  }

  /** Sets after how long a worker interrupts the function. The default is 10 minutes. */
  public Delivery<I> timeout(Duration time) {
    timeout = checkTimeout(time);
    return this;
  }

  /**
   * Sets how many of its calls run at once in each worker: 1 to 4,096. For a limit over all
   * workers, use {@link #limit}.
   */
  public Delivery<I> concurrency(int calls) {
    setConcurrency(calls);
    return this;
  }

  /** As {@link TransactionStep#isolation}, for a function that has a database. */
  public Delivery<I> isolation(int level) {
    setIsolation(level);
    return this;
  }

  /** Limits its calls over all workers and versions. */
  public Delivery<I> limit(StepLimit limit) {
    return with(branch -> branch.limit(limit));
  }

  /** Names the earlier branches whose outputs it reads. */
  public Delivery<I> needs(Output<?>... outputs) {
    addNeeds(outputs);
    return this;
  }

  /** Sets options of its branch, such as {@code branch -> branch.onlyIf("input.count > 1")}. */
  public Delivery<I> with(UnaryOperator<Branch> options) {
    addOptions(options);
    return this;
  }

  @Override
  boolean hasUndo() {
    return false;
  }

  @Override
  Settled answer(ServiceCall call, Barrier barrier, Supplier<SagaCall<I>> arguments)
      throws Exception {
    if (database == null) {
      return answerDirectly(barrier, () -> run(null, arguments.get()));
    }
    return barrier.settle(
        call,
        null,
        (connection, begunAnswer) -> {
          Settled done = run(connection, arguments.get());
          return () -> done;
        });
  }

  private Settled run(Connection connection, SagaCall<I> call) throws Exception {
    return call.invoke(
        "do",
        connection,
        () -> {
          action.run(connection, call);
          return doneWithoutOutput();
        });
  }
}
