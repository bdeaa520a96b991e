package dev.handfast;

/** What follows the refusal of a step. */
public enum OnRefusal {
  /** The transaction aborts. */
  ABORT,
  /** The transaction goes on without the step. */
  CONTINUE
}
