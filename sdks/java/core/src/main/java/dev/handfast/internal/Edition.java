package dev.handfast.internal;

/** The only edition. The options that name it have no effect. */
public final class Edition {
  /** The value in the definition of each saga in code. */
  public static final long YEAR = 2027;

  private Edition() {}

  /** Throws IllegalArgumentException for any other year. */
  public static void check(int year) {
    if (year != YEAR) {
      throw new IllegalArgumentException(
          "this SDK does not know the edition " + year + ": remove the option, or use 2027");
    }
  }
}
