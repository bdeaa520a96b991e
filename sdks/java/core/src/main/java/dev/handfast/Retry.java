package dev.handfast;

import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.Map;

/** The schedule of a branch's calls. It is immutable: each method returns a copy. */
public final class Retry extends Fields {
  private Retry(Map<String, Object> fields) {
    super(fields);
  }

  /** The node's default schedule. */
  public static Retry create() {
    return new Retry(Map.of());
  }

  /** The most calls. */
  public Retry attempts(int attempts) {
    return new Retry(plus(Wire.Retry.ATTEMPTS, attempts));
  }

  /** The time for all calls. */
  public Retry within(Duration time) {
    return new Retry(plus(Wire.Retry.WITHIN_MS, time));
  }

  /** The first pause. */
  public Retry first(Duration pause) {
    return new Retry(plus(Wire.Retry.FIRST_MS, pause));
  }

  /** The longest pause. */
  public Retry cap(Duration pause) {
    return new Retry(plus(Wire.Retry.CAP_MS, pause));
  }

  /** The time for one call. */
  public Retry call(Duration time) {
    return new Retry(plus(Wire.Retry.CALL_MS, time));
  }
}
