package dev.handfast;

/** What the node can know of a block, which decides what its requests carry. */
enum BlockState {
  /** The node has not heard of it, so requests carry {@code leased}. */
  LEASED,
  /** Its {@code :open} may have arrived, so no database may decide it. */
  OPENING,
  /** The node has it, and requests carry {@code owner}. */
  OPEN,
  /** The first database's commit may have arrived, so the second must not be rolled back. */
  DECIDING,
  /** The outcome is known. */
  ENDED
}
