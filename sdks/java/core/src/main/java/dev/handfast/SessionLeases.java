package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.Trace;
import dev.handfast.internal.Transport;
import java.time.Duration;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The leases of a client, and when it asks for one: see docs/reference/session-leases.md. */
final class SessionLeases {
  private static final Duration DEFAULT_DEADLINE = Duration.ofSeconds(60);
  private static final Duration DEADLINE_LEAST = Duration.ofSeconds(4);
  private static final Duration DEADLINE_MOST = Duration.ofHours(1);
  private static final Set<String> OPTIONS = Set.of("sessions", "deadline_ms", "ack");
  private static final Set<String> ACKS = Set.of("applied", "decided");
  private static final int RESOURCES_MAX = 26;
  private static final int SLOTS_MAX = 64;
  private static final long BUSY_NANOS = Duration.ofSeconds(10).toNanos();
  private static final long PAUSE_NANOS = Duration.ofSeconds(5).toNanos();
  // The node refuses all of a lease for one resource that it no longer has.
  private static final long REMEMBERED_NANOS = Duration.ofMinutes(1).toNanos();

  /**
   * The token may differ from thread to thread. A deadline that is the rest of a longer time, as in
   * Spring, differs for each block, so those within one second share a lease.
   */
  private record Key(String token, long deadlineSeconds) {
    @Override
    public String toString() {
      return deadlineSeconds + " s";
    }
  }

  private final Transport transport;
  private final Map<Key, Slot> slots = new ConcurrentHashMap<>();

  SessionLeases(Transport transport) {
    this.transport = transport;
  }

  /** Returns null if the block must open at the node. */
  LeasedBlock begin(Request request) {
    if (slots.isEmpty()
        || !OPTIONS.containsAll(request.fields.keySet())
        || !ACKS.contains(request.fields.getOrDefault("ack", "applied"))
        || Interrupts.isSet()) {
      return null;
    }
    Key key = keyOf(request);
    Slot slot = key == null ? null : slots.get(key);
    return slot == null || isSampled() ? null : slot.begin(request);
  }

  /** Notes that a block has begun a session with the statements of an open transaction. */
  void noteSession(Request request, String resource) {
    Key key = keyOf(request);
    if (key == null) {
      return;
    } else if (slots.size() >= SLOTS_MAX) {
      slots.values().removeIf(Slot::isIdle);
    }
    Slot slot = slots.size() < SLOTS_MAX ? slots.computeIfAbsent(key, Slot::new) : slots.get(key);
    if (slot != null) {
      slot.noteSession(resource);
    }
  }

  /** Drops the lease that a block with this request would use, if there is one. */
  void drop(Request request) {
    Key key = slots.isEmpty() ? null : keyOf(request);
    Slot slot = key == null ? null : slots.get(key);
    if (slot != null) {
      slot.drop();
    }
  }

  private static Duration deadlineOf(Request request) {
    return request.duration("deadline_ms", DEFAULT_DEADLINE);
  }

  /** Returns null if no lease has such a deadline. */
  private Key keyOf(Request request) {
    Duration deadline = deadlineOf(request);
    if (deadline.compareTo(DEADLINE_LEAST) < 0 || deadline.compareTo(DEADLINE_MOST) > 0) {
      return null;
    }
    try {
      return new Key(transport.token(), (deadline.toMillis() + 999) / 1000);
    } catch (RuntimeException e) {
      // A request reports the failure of the application's supplier.
      return null;
    }
  }

  private boolean isSampled() {
    try {
      return Trace.isSampled(transport.trace());
    } catch (RuntimeException e) {
      // Here too, a request reports that.
      return true;
    }
  }

  /** The lease for one token and deadline. Its monitor is never held during a request. */
  final class Slot {
    private final Key key;
    // When a block has last joined each resource.
    private final Map<String, Long> joined = new HashMap<>();
    private long lastSessionNanos = System.nanoTime();
    private long pausedUntilNanos = lastSessionNanos;
    private boolean isAsking;
    private SessionLease lease;

    private Slot(Key key) {
      this.key = key;
    }

    private LeasedBlock begin(Request request) {
      Set<String> named = request.sessionNames();
      Set<String> wanted;
      synchronized (this) {
        if (lease != null && !lacks(named)) {
          if (!lease.templates.keySet().containsAll(named)) {
            return null;
          }
          LeasedBlock block = blockOf(lease, request);
          if (block != null) {
            return block;
          }
        }
        boolean isPaused = System.nanoTime() - pausedUntilNanos < 0;
        if (isAsking || isPaused || isIdle() || named.size() > RESOURCES_MAX) {
          return null;
        }
        wanted = wanted(named);
        isAsking = true;
      }
      SessionLease taken = ask(wanted);
      boolean fits = taken != null && taken.templates.keySet().containsAll(named);
      return fits ? blockOf(taken, request) : null;
    }

    private LeasedBlock blockOf(SessionLease from, Request request) {
      int number = from.takeNumber();
      return number < 0
          ? null
          : new LeasedBlock(this, from, number, from.ageMillis() + deadlineOf(request).toMillis());
    }

    /** Whether a new lease could have more of these resources. */
    private boolean lacks(Set<String> resources) {
      return lease.asked.size() < RESOURCES_MAX && !lease.asked.containsAll(resources);
    }

    private Set<String> wanted(Set<String> named) {
      forgetOldResources();
      Set<String> wanted = new LinkedHashSet<>(named);
      for (String resource : joined.keySet()) {
        if (wanted.size() < RESOURCES_MAX) {
          wanted.add(resource);
        }
      }
      return wanted;
    }

    private void forgetOldResources() {
      long now = System.nanoTime();
      joined.values().removeIf(at -> now - at > REMEMBERED_NANOS);
    }

    private SessionLease ask(Set<String> wanted) {
      SessionLease taken = null;
      try {
        Transport own = transport.withToken(key.token());
        taken = SessionLease.take(own, wanted, key.deadlineSeconds() * 1000);
        return taken;
      } finally {
        synchronized (this) {
          isAsking = false;
          lease = taken;
          if (taken == null) {
            drop();
          }
        }
      }
    }

    synchronized void noteSession(String resource) {
      lastSessionNanos = System.nanoTime();
      if (joined.size() == RESOURCES_MAX) {
        forgetOldResources();
      }
      if (joined.size() < RESOURCES_MAX || joined.containsKey(resource)) {
        joined.put(resource, lastSessionNanos);
        if (lease != null && lacks(Set.of(resource))) {
          lease = null;
        }
      }
    }

    /** After a failure that the next blocks would share, they open at the node for a while. */
    synchronized void drop() {
      lease = null;
      pausedUntilNanos = System.nanoTime() + PAUSE_NANOS;
    }

    private synchronized boolean isIdle() {
      return System.nanoTime() - lastSessionNanos > BUSY_NANOS;
    }
  }
}
