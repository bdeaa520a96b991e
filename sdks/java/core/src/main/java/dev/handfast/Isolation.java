package dev.handfast;

/** The isolation of a transaction across its databases. */
public enum Isolation {
  /** No other serializable transaction sees a part of it. */
  SERIALIZABLE,
  /** For a whole transaction that only reads. */
  SNAPSHOT
}
