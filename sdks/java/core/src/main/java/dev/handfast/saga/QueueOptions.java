package dev.handfast.saga;

import dev.handfast.internal.Wire;
import java.util.Map;

/** The fields of a definition's {@code queue}. */
final class QueueOptions {
  private static final int CONCURRENCY_MAX = 10_000;

  private QueueOptions() {}

  static Map<String, Object> key(CharSequence key) {
    return Map.of(Wire.QueueOptions.KEY, Saga.sourceOf(key, "a queue's key"));
  }

  static Map<String, Object> limit(int concurrency) {
    if (concurrency < 1 || concurrency > CONCURRENCY_MAX) {
      throw new IllegalArgumentException(
          "the concurrency of a queue must be 1 to " + CONCURRENCY_MAX);
    }
    return Map.of(Wire.QueueOptions.CONCURRENCY, (long) concurrency);
  }
}
