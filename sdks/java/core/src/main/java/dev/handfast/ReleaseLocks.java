package dev.handfast;

/** When a run of a saga releases its locks. */
public enum ReleaseLocks {
  /** When the run has ended everywhere. This is the default. */
  AT_END,
  /** As soon as the run has committed, and only deliveries are left. */
  BEFORE_DELIVERIES
}
