package dev.handfast.saga;

import dev.handfast.Branch;
import dev.handfast.JsonCodec;
import dev.handfast.internal.Internals;
import java.util.Map;

/**
 * Stands for the output of a saga's branch. A later function that lists it among its needs reads it
 * with {@link SagaCall#output}, and the caller with {@link Run#output}.
 */
public abstract sealed class Output<O> permits Output.OfBranch, SagaFunction, Wait {
  final Class<O> type;

  Output(Class<O> type) {
    this.type = type;
  }

  /** The name of the branch. */
  public abstract String name();

  /** The type of the output, or with {@code forEach} that of each item's output. */
  public final Class<O> type() {
    return type;
  }

  /** Returns the branch as the definition has it, but without the calls of a function. */
  abstract Map<String, Object> fields(JsonCodec codec);

  /** A branch that is no function. */
  static final class OfBranch<O> extends Output<O> {
    private final Branch branch;

    OfBranch(Branch branch, Class<O> type) {
      super(type);
      this.branch = branch;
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
}
