package dev.handfast;

/** When the node responds to a commit. */
public enum Ack {
  /** Once the decision is stored. */
  DECIDED,
  /** Once the databases have committed, so that the caller reads its own writes. */
  APPLIED
}
