package dev.handfast.event;

import java.util.Map;

/**
 * Events that are stored.
 *
 * @param position that of the last event
 * @param versions for each stream, the version of its last event in this append
 * @param repeated whether an earlier append had stored them
 */
public record Appended(long position, Map<String, Long> versions, boolean repeated) {}
