package dev.handfast;

/** What follows when a step of a saga has used up its retries. */
public enum OnExhausted {
  /** The run aborts. This is the default. */
  ABORT,
  /** The run waits for an operator, and a waiting caller gets a {@link PausedException}. */
  PAUSE
}
