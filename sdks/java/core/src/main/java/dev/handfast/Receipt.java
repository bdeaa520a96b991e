package dev.handfast;

import org.jspecify.annotations.Nullable;

/**
 * The node's response to a signal or a cancellation.
 *
 * @param gid the transaction
 * @param branch the wait or the delivery
 * @param status {@code taken}, {@code kept} if it came early, {@code repeated} or {@code ignored}
 * @param differs whether a repeated signal has other data than the first, which counts
 * @param unusedAs null, except for a signal that the run will not use: the gid of the transaction
 *     that runs the wait's undo, or shows the signal to an operator
 */
public record Receipt(
    String gid, String branch, String status, boolean differs, @Nullable String unusedAs) {}
