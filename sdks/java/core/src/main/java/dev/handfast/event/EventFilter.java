package dev.handfast.event;

import dev.handfast.internal.Wire;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** Selects events. It is immutable: each method returns a copy. */
public final class EventFilter {
  final String prefix;

  /** Whether the prefix is a stream's whole name, which the node's filters cannot express. */
  final boolean isOneStream;

  private final List<String> types;
  private final List<String> tags;

  private EventFilter(String prefix, boolean isOneStream, List<String> types, List<String> tags) {
    this.prefix = Objects.requireNonNull(prefix);
    this.isOneStream = isOneStream;
    this.types = types;
    this.tags = tags;
  }

  /** Selects every event. */
  public static EventFilter all() {
    return new EventFilter("", false, List.of(), List.of());
  }

  /** Only the events of this stream. It replaces {@link #prefix(String)}. */
  public EventFilter stream(String name) {
    return new EventFilter(name, true, types, tags);
  }

  /** Only the events of streams whose names begin with this. It replaces {@link #stream}. */
  public EventFilter prefix(String start) {
    return new EventFilter(start, false, types, tags);
  }

  /** Only events with one of these types. */
  public EventFilter types(String... anyOf) {
    return new EventFilter(prefix, isOneStream, List.of(anyOf), tags);
  }

  /** Only events with all of these tags. */
  public EventFilter tags(String... allOf) {
    return new EventFilter(prefix, isOneStream, types, List.of(allOf));
  }

  /** The fields {@code types} and {@code tags}, unless they are empty. */
  Map<String, Object> query() {
    Map<String, Object> query =
        new HashMap<>(Map.of(Wire.EventQuery.TYPES, types, Wire.EventQuery.TAGS, tags));
    query.values().removeIf(List.of()::equals);
    return query;
  }
}
