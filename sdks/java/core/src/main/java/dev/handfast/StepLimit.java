package dev.handfast;

import dev.handfast.internal.Wire;
import java.util.Map;

/**
 * Limits the calls of a saga's step or delivery, over all runs, versions and workers. A call that
 * waits for it uses no attempts and no time. Undos are not limited, and a change needs no new
 * version of the saga. It is immutable: each method returns a copy.
 */
public final class StepLimit extends Fields {
  private StepLimit(Map<String, Object> fields) {
    super(fields);
  }

  /** Begins a limit, which needs a {@link #concurrency}, a {@link #rate}, or both. */
  public static StepLimit create() {
    return new StepLimit(Map.of());
  }

  /** The most calls at once: 1 to 10,000. */
  public StepLimit concurrency(int calls) {
    return new StepLimit(plus(Wire.StepLimit.CONCURRENCY, calls));
  }

  /** The most calls in a time, such as {@code 5/s}, {@code 100/m} or {@code 10/30s}. */
  public StepLimit rate(String rate) {
    return new StepLimit(plus(Wire.StepLimit.RATE, rate));
  }
}
