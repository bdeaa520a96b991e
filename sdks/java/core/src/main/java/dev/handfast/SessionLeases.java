package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;

/** The leases of a client, and when it asks for one: see docs/reference/session-leases.md. */
final class SessionLeases {
  private static final Duration DEFAULT_DEADLINE = Duration.ofSeconds(60);
  private static final Duration DEADLINE_LEAST = Duration.ofSeconds(4);
  private static final Duration DEADLINE_MOST = Duration.ofHours(1);
  private static final Set<String> OPTIONS =
      Set.of(
          Wire.BeginTransaction.SESSIONS,
          Wire.BeginTransaction.DEADLINE_MS,
          Wire.BeginTransaction.ACK);
  private static final Set<String> ACKS = Set.of("applied", "decided");
  private static final int SLOTS_MAX = 64;

  private final Transport transport;
  // The slot that has been unused for longest is the first.
  private final Map<LeaseSlot.Key, LeaseSlot> slots = new LinkedHashMap<>(16, 0.75f, true);

  SessionLeases(Transport transport) {
    this.transport = transport;
  }

  static Duration deadlineOf(Request request) {
    return request.duration(Wire.BeginTransaction.DEADLINE_MS, DEFAULT_DEADLINE);
  }

  /** Returns null if the block must open at the node. */
  LeaseSlot slotForBlock(Request request) {
    return deadlineOf(request).compareTo(DEADLINE_LEAST) < 0 ? null : slotForMethod(request, null);
  }

  /**
   * A Spring method's deadline is the rest of its timeout. A short rest gets the shortest lease, so
   * that the method's speed does not choose its path.
   */
  LeaseSlot slotForMethod(Request request, String local) {
    Duration deadline = deadlineOf(request);
    if (!OPTIONS.containsAll(request.fields.keySet())
        || !ACKS.contains(request.fields.getOrDefault(Wire.BeginTransaction.ACK, "applied"))
        || deadline.compareTo(DEADLINE_MOST) > 0
        || Interrupts.isSet()) {
      return null;
    }
    String token;
    try {
      token = transport.token();
    } catch (RuntimeException e) {
      // A request reports the failure of the application's supplier.
      return null;
    }
    long seconds = Math.max(DEADLINE_LEAST.toSeconds(), (deadline.toMillis() + 999) / 1000);
    return slot(new LeaseSlot.Key(token, seconds, local));
  }

  private synchronized LeaseSlot slot(LeaseSlot.Key key) {
    LeaseSlot slot = slots.computeIfAbsent(key, unused -> new LeaseSlot(transport, key));
    if (slots.size() > SLOTS_MAX) {
      slots.remove(slots.keySet().iterator().next());
    }
    return slot;
  }
}
