package dev.handfast.internal;

import java.time.Duration;

/**
 * The defaults that an edition chooses. The first three are read from a saga's edition, and the
 * others from a client's.
 *
 * @param onExhausted the node's default, which a definition does not repeat
 * @param guessesOutputForNothing whether the conditions decide the output of a step without one
 * @param removeBarrierRowsAfter null keeps the rows
 * @param usesPrincipalAsCaller whether a request's principal tells the callers of keys apart
 * @param guessesTenantVariables whether undeclared variables count by their names, and not all
 */
public record Edition(
    String onExhausted,
    boolean hasUuidKeys,
    boolean guessesOutputForNothing,
    boolean startsWithoutNode,
    Duration removeBarrierRowsAfter,
    boolean usesPrincipalAsCaller,
    boolean guessesTenantVariables) {
  /** The defaults of version 0.5.0. */
  public static final Edition NONE = new Edition("abort", false, true, false, null, false, true);

  private static final Edition OF_2027 =
      new Edition("pause", true, false, true, Duration.ofDays(3), true, false);

  /** Returns {@link #NONE} for null, and throws IllegalArgumentException for an unknown year. */
  public static Edition of(Integer year) {
    if (year == null) {
      return NONE;
    } else if (year != 2027) {
      throw new IllegalArgumentException(
          "this SDK does not know the edition " + year + ": use 2027, or upgrade the SDK");
    }
    return OF_2027;
  }

  public boolean isNone() {
    return this == NONE;
  }
}
