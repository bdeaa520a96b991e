package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;

/** Gids and statements with which blocks begin without a request. */
final class SessionLease {
  static final String PATH = "/v1/session-leases";

  /** The resources that were asked for. The node may have left some out. */
  final Set<String> asked;

  final String gidPrefix;
  final String secret;
  final Map<String, SessionTemplate> templates = new HashMap<>();
  final DecisionReports reports;
  private final long arrivedNanos = System.nanoTime();
  private final long arrivedMillis = System.currentTimeMillis();
  private final long usableMillis;
  private final long lastNumber;
  private final AtomicLong nextNumber;

  private SessionLease(Transport transport, Set<String> asked, JsonObject lease) {
    this.asked = asked;
    gidPrefix = lease.text("gid_prefix");
    secret = lease.text("secret");
    usableMillis = lease.number("usable_ms");
    lastNumber = lease.number("last_number");
    nextNumber = new AtomicLong(lease.number("first_number"));
    reports = new DecisionReports(transport, gidPrefix, secret);
    JsonObject sessions = lease.object("sessions");
    for (String resource : asked) {
      JsonObject template = sessions.object(resource);
      if (template != null && template.object("session") != null) {
        templates.put(resource, new SessionTemplate(template));
      }
    }
  }

  /** Asks each address once, for a second. Returns null if there is no lease. */
  static SessionLease take(Transport transport, Set<String> resources, long deadlineMillis) {
    Object body = Map.of("resources", resources, "deadline_ms", deadlineMillis);
    Response response =
        transport.send(NodeRequest.of("POST", PATH, body).timeout(Transport.ONE_ROUND));
    JsonObject lease = response.status() == 201 ? JsonObject.parse(response.body()) : null;
    return lease == null || lease.object("sessions") == null
        ? null
        : new SessionLease(transport, resources, lease);
  }

  long ageMillis() {
    return (System.nanoTime() - arrivedNanos) / 1_000_000;
  }

  /** Returns a number that no other block gets, or -1 if the lease is used up or too old. */
  int takeNumber() {
    // The monotonic clock stands still while the machine sleeps.
    long wallAge = System.currentTimeMillis() - arrivedMillis;
    if (ageMillis() >= usableMillis || wallAge >= usableMillis || wallAge < 0) {
      return -1;
    }
    long number = nextNumber.getAndIncrement();
    return number <= lastNumber ? (int) number : -1;
  }
}
