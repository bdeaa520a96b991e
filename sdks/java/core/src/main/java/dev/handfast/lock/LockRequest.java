package dev.handfast.lock;

import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;

/** Describes a request for a lock. It is immutable: each method returns a copy. */
public final class LockRequest {
  private static final Duration DEFAULT_WAIT = Duration.ofSeconds(30);

  final String name;
  final Duration wait;
  private final Map<String, Object> fields;

  private LockRequest(String name, Duration wait, Map<String, Object> fields) {
    this.name = Objects.requireNonNull(name, "name");
    this.wait = wait;
    this.fields = fields;
  }

  /** An exclusive lock. Its name has up to 200 letters, digits and {@code . _ - : / @ + =}. */
  public static LockRequest of(String name) {
    return new LockRequest(name, DEFAULT_WAIT, Map.of());
  }

  /** How long the lock outlasts a holder that has died. The default is 30 s. */
  public LockRequest ttl(Duration ttl) {
    return with(Wire.AcquireLock.TTL_MS, notNegative(ttl).toMillis());
  }

  /** How long {@link Locks#acquire} waits while others hold the lock. The default is 30 s. */
  public LockRequest waitAtMost(Duration wait) {
    return new LockRequest(name, notNegative(wait), fields);
  }

  /** Admits other holders that also share the lock. */
  public LockRequest shared() {
    return with(Wire.AcquireLock.MODE, "shared");
  }

  /** Asks for some of several permits, such as 1 of 5. */
  public LockRequest permits(int count, int of) {
    return with(
        Wire.AcquireLock.MODE,
        Map.of(Wire.LockMode.PERMITS, (long) count, Wire.LockMode.OF, (long) of));
  }

  /** A worker's name. With the same for all its locks, the node detects deadlocks. */
  public LockRequest owner(String owner) {
    return with(Wire.AcquireLock.OWNER, Objects.requireNonNull(owner, "owner"));
  }

  /** Withholds the lock for this time after a loss, for resources without a fence. */
  public LockRequest delay(Duration delay) {
    return with(Wire.AcquireLock.DELAY_MS, notNegative(delay).toMillis());
  }

  private static Duration notNegative(Duration duration) {
    if (duration.isNegative()) {
      throw new IllegalArgumentException("a duration cannot be negative");
    }
    return duration;
  }

  private LockRequest with(String field, Object value) {
    Map<String, Object> copy = new HashMap<>(fields);
    copy.put(field, value);
    return new LockRequest(name, wait, copy);
  }

  /** Returns a body that is the same request however often it is sent. */
  Map<String, Object> newBody() {
    String id = UUID.randomUUID().toString();
    Map<String, Object> body = new HashMap<>(fields);
    body.put(Wire.AcquireLock.REQUEST, id);
    body.putIfAbsent(
        Wire.AcquireLock.OWNER, "java:" + ProcessHandle.current().pid() + ":" + id.substring(0, 8));
    return body;
  }
}
