package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;

/** The current lease for one key. Its monitor is never held during a request. */
final class LeaseSlot {
  private static final long REFUSAL_NANOS = Duration.ofSeconds(5).toNanos();

  /**
   * Blocks with the same key share a lease.
   *
   * @param token may differ from thread to thread
   * @param deadlineSeconds is rounded up, because in Spring each block has another deadline
   * @param local null, or a resource that commits alone even if the node has leases off
   */
  record Key(String token, long deadlineSeconds, String local) {
    @Override
    public String toString() {
      return deadlineSeconds + " s";
    }
  }

  /**
   * How a block begins.
   *
   * @param block null if it begins with a request
   * @param acceptsLease whether the node may respond to that request with {@code take_lease}
   */
  record Start(LeasedBlock block, boolean acceptsLease) {
    static final Start WITHOUT_LEASE = new Start(null, false);
  }

  /** A request for a lease, whose result concurrent blocks share. */
  private static final class PendingRequest {
    final CountDownLatch ended = new CountDownLatch(1);
    // It is null if the node has responded, or the asking thread was interrupted.
    volatile String failure;

    void await() {
      try {
        ended.await();
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
        throw new UnreachableException("the thread is interrupted");
      }
      if (failure != null) {
        throw new UnreachableException(failure);
      }
    }
  }

  private final Transport transport;
  private final Key key;
  private boolean usesLeases;
  private long refusedUntilNanos = System.nanoTime();
  private PendingRequest pending;
  private SessionLease lease;

  LeaseSlot(Transport transport, Key key) {
    this.transport = transport.withToken(key.token());
    this.key = key;
  }

  /**
   * Waits for a lease if the block needs one.
   *
   * @param isLeaseDemanded whether the node has responded to this block with {@code take_lease}
   * @throws UnreachableException if the node has neither given nor refused a lease
   */
  Start begin(Duration deadline, boolean isLeaseDemanded) {
    while (true) {
      PendingRequest request;
      boolean isAsker;
      synchronized (this) {
        int number = lease == null ? -1 : lease.takeNumber();
        if (number >= 0) {
          return new Start(new LeasedBlock(lease, number, deadline), false);
        } else if (System.nanoTime() - refusedUntilNanos < 0) {
          return Start.WITHOUT_LEASE;
        }
        usesLeases |= isLeaseDemanded;
        if (!usesLeases && key.local() == null) {
          return new Start(null, true);
        }
        isAsker = pending == null;
        if (isAsker) {
          pending = new PendingRequest();
        }
        request = pending;
      }
      if (isAsker) {
        return ask(request, deadline);
      }
      request.await();
    }
  }

  private Start ask(PendingRequest request, Duration deadline) {
    try {
      Response response =
          transport.sendOrFailFast(NodeRequest.of("POST", SessionLease.PATH, body()));
      if (response.status() == 0 || response.status() >= 500) {
        request.failure = Interrupts.isSet() ? null : response.why();
        throw new UnreachableException(response.why());
      }
      return keep(SessionLease.of(transport, response), deadline);
    } finally {
      synchronized (this) {
        pending = null;
      }
      request.ended.countDown();
    }
  }

  private Map<String, Object> body() {
    Map<String, Object> body = new HashMap<>();
    // The empty list leaves the choice to the node's configuration.
    body.put(Wire.TakeSessionLease.RESOURCES, List.of());
    body.put(Wire.TakeSessionLease.DEADLINE_MS, key.deadlineSeconds() * 1000);
    if (key.local() != null) {
      body.put(Wire.TakeSessionLease.LOCAL, key.local());
    }
    return body;
  }

  /** The lease is null after a refusal. */
  private synchronized Start keep(SessionLease taken, Duration deadline) {
    lease = taken;
    if (taken == null) {
      usesLeases = false;
      refusedUntilNanos = System.nanoTime() + REFUSAL_NANOS;
      return Start.WITHOUT_LEASE;
    }
    return new Start(new LeasedBlock(taken, taken.firstNumber, deadline), false);
  }
}
