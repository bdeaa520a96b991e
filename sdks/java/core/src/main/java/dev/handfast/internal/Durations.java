package dev.handfast.internal;

import java.time.Duration;

/** Durations as the node takes them. */
public final class Durations {
  private Durations() {}

  /** Rounds up, so that no wait ends early, and no short time becomes 0, which can mean none. */
  public static long wholeMillis(Duration duration) {
    return duration.plusNanos(999_999).toMillis();
  }
}
