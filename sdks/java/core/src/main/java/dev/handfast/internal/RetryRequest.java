package dev.handfast.internal;

import dev.handfast.service.RetryLater;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/** The request of a {@link RetryLater}, as the node takes it. */
public record RetryRequest(long afterMs, String message) {
  private static final int CAUSES_MAX = 32;
  // It only prevents an overflow, because no run has a later deadline.
  private static final Duration AFTER_MAX = Duration.ofDays(100 * 366);

  /** Looks at the exception, which may be null, and at its causes. */
  public static Optional<RetryRequest> in(Throwable thrown) {
    return Stream.iterate(thrown, Objects::nonNull, Throwable::getCause)
        .limit(CAUSES_MAX)
        .filter(RetryLater.class::isInstance)
        .findFirst()
        .map(found -> of((RetryLater) found));
  }

  private static RetryRequest of(RetryLater later) {
    Duration after = later.after().compareTo(AFTER_MAX) > 0 ? AFTER_MAX : later.after();
    long afterMs = after.isNegative() ? 0 : Durations.wholeMillis(after);
    return new RetryRequest(afterMs, Objects.requireNonNullElse(later.getMessage(), ""));
  }
}
