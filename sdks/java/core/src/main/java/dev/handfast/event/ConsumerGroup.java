package dev.handfast.event;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;

/**
 * The name and settings of a consumer group, which a {@link GroupWorker} creates when it starts.
 * The node refuses other settings for a group that exists. It is immutable: each method returns a
 * copy.
 */
public final class ConsumerGroup {
  final String name;

  /** It is null if the worker does not create the group. */
  final Map<String, Object> settings;

  private ConsumerGroup(String name, Map<String, Object> settings) {
    this.name = Objects.requireNonNull(name, "name");
    this.settings = settings;
  }

  /** A group for the matching events, from the store's first event on. */
  public static ConsumerGroup of(String name, EventFilter filter) {
    if (filter.isOneStream) {
      throw new IllegalArgumentException("a group cannot select one stream: give a prefix");
    }
    ConsumerGroup group = new ConsumerGroup(name, filter.query());
    return filter.prefix.isEmpty() ? group : group.with(Wire.GroupSettings.PREFIX, filter.prefix);
  }

  /** A group that somebody else has created, whatever its settings. */
  public static ConsumerGroup existing(String name) {
    return new ConsumerGroup(name, null);
  }

  /** Begins with the first event that is appended after the group is created. */
  public ConsumerGroup fromEnd() {
    return with(Wire.GroupSettings.FROM, "end");
  }

  /** Orders events by their first tag that begins with this, and not by their stream. */
  public ConsumerGroup keyTag(String start) {
    return with(Wire.GroupSettings.KEY, Map.of(Wire.GroupKey.TAG, start));
  }

  /** How often an event is tried before its key is parked. The default is 5. */
  public ConsumerGroup attempts(int most) {
    return withRetry(Wire.GroupRetry.ATTEMPTS, most);
  }

  /** The wait after a failure, which doubles each time. The defaults are 1 s and 1 minute. */
  public ConsumerGroup backoff(Duration first, Duration longest) {
    return withRetry(Wire.GroupRetry.FIRST_MS, first.toMillis())
        .withRetry(Wire.GroupRetry.CAP_MS, longest.toMillis());
  }

  /** Parks an event whose chain of causes repeats. A participant's group always does that. */
  public ConsumerGroup stopLoops() {
    return with(Wire.GroupSettings.STOP_LOOPS, true);
  }

  private ConsumerGroup withRetry(String field, long value) {
    JsonObject earlier =
        settings == null ? null : JsonObject.of(settings.get(Wire.GroupSettings.RETRY));
    Map<String, Object> retry = new HashMap<>(earlier == null ? Map.of() : earlier.map());
    retry.put(field, value);
    return with(Wire.GroupSettings.RETRY, retry);
  }

  private ConsumerGroup with(String field, Object value) {
    if (settings == null) {
      throw new IllegalStateException("an existing group takes no settings: use ConsumerGroup.of");
    }
    Map<String, Object> copy = new HashMap<>(settings);
    copy.put(field, value);
    return new ConsumerGroup(name, copy);
  }
}
