package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;

/** Gids and statements with which blocks begin without a request. */
final class SessionLease {
  static final String PATH = "/v1/session-leases";

  /** The resources that the node has left out for a passing cause. */
  final Set<String> unavailable;

  /** It is reserved for the block that has asked, however slow that block is. */
  final int firstNumber;

  final String gidPrefix;
  final String secret;
  final Map<String, SessionTemplate> templates = new HashMap<>();
  final DecisionReports reports;
  private final long arrivedNanos = System.nanoTime();
  private final long arrivedMillis = System.currentTimeMillis();
  private final long usableMillis;
  private final long lastNumber;
  private final AtomicLong nextNumber;
  private volatile boolean isDropped;

  private SessionLease(Transport transport, JsonObject lease) {
    unavailable = Set.copyOf(lease.texts(Wire.SessionLease.UNAVAILABLE));
    gidPrefix = lease.text(Wire.SessionLease.GID_PREFIX);
    secret = lease.text(Wire.SessionLease.SECRET);
    usableMillis = lease.number(Wire.SessionLease.USABLE_MS);
    lastNumber = lease.number(Wire.SessionLease.LAST_NUMBER);
    firstNumber = (int) lease.number(Wire.SessionLease.FIRST_NUMBER);
    nextNumber = new AtomicLong(firstNumber + 1L);
    reports = new DecisionReports(transport, gidPrefix, secret);
    JsonObject sessions = lease.object(Wire.SessionLease.SESSIONS);
    for (String resource : sessions.map().keySet()) {
      JsonObject template = sessions.object(resource);
      if (template != null && template.object(Wire.SessionTemplate.SESSION) != null) {
        templates.put(resource, new SessionTemplate(template));
      }
    }
  }

  /** Returns null if the response has no lease. */
  static SessionLease of(Transport transport, Response response) {
    JsonObject lease = response.status() == 201 ? JsonObject.parse(response.body()) : null;
    return lease == null || lease.object(Wire.SessionLease.SESSIONS) == null
        ? null
        : new SessionLease(transport, lease);
  }

  /** Makes the next block ask for a new lease. Running blocks go on with this one. */
  void drop() {
    isDropped = true;
  }

  long ageMillis() {
    return (System.nanoTime() - arrivedNanos) / 1_000_000;
  }

  /** Returns a number that no other block gets, or -1 if the lease is no longer usable. */
  int takeNumber() {
    // The monotonic clock stands still while the machine sleeps.
    long wallAge = Math.abs(System.currentTimeMillis() - arrivedMillis);
    if (isDropped || ageMillis() >= usableMillis || wallAge >= usableMillis) {
      return -1;
    }
    long number = nextNumber.getAndIncrement();
    return number <= lastNumber ? (int) number : -1;
  }
}
