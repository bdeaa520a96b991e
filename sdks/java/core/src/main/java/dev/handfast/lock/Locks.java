package dev.handfast.lock;

import dev.handfast.Handfast;
import dev.handfast.ProblemException;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.Durations;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Interrupts;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;

/** Takes the node's locks. It is safe for concurrent use, and locks are not reentrant. */
public final class Locks {
  // How long one request waits at most. Some proxies cut requests after a minute or sooner.
  private static final Duration REQUEST_WAIT_MAX = Duration.ofSeconds(25);
  private static final Duration FIRST_PAUSE = Duration.ofMillis(20);

  private final Transport transport;

  public Locks(Handfast client) {
    this.transport = Internals.get().transport(client);
  }

  /**
   * Waits for the lock. The lease renews itself until it is closed. After any exception, the caller
   * does not hold the lock.
   *
   * @throws ProblemException with the code {@code lock_held} if others still hold it after the wait
   */
  public Lease acquire(LockRequest lock) {
    Map<String, Object> body = lock.newBody();
    String path = "/v1/locks/" + Transport.escape(lock.name) + ":acquire";
    NodeRequest request = NodeRequest.of("POST", path, body).timeout(Transport.ONE_ROUND);
    long began = System.nanoTime();
    Backoff failing = null;
    boolean mayBeGranted = false;
    // The same request keeps its place in the queue, and never gets a second lease.
    while (true) {
      Moment sent = Moment.now();
      Duration left = lock.wait.minusNanos(System.nanoTime() - began);
      boolean isLast = left.compareTo(REQUEST_WAIT_MAX) <= 0;
      Duration wait = !isLast ? REQUEST_WAIT_MAX : left.isNegative() ? Duration.ZERO : left;
      body.put(Wire.AcquireLock.WAIT_MS, Durations.wholeMillis(wait));
      NodeRequest timed = request.nodeTime(wait);
      Response response = mayBeGranted ? transport.send(timed) : transport.sendOrFailFast(timed);
      JsonObject granted = grantIn(response);
      if (granted != null) {
        return Lease.start(transport, lock.name, granted, sent);
      }
      boolean isHeld = response.code().equals("lock_held");
      mayBeGranted = !isHeld && (mayBeGranted || response.mayHaveArrived());
      if (isHeld || failing == null) {
        failing = new Backoff(FIRST_PAUSE, isHeld ? REQUEST_WAIT_MAX : transport.timeout());
      }
      boolean givesUp = !mayBeGranted && transport.isFailingFast();
      boolean goesOn = (isHeld ? !isLast : mayPass(response) && !givesUp) && failing.pause();
      if (!goesOn) {
        if (mayBeGranted || response.isSuccess()) {
          body.put(Wire.AcquireLock.WAIT_MS, 0L);
          Interrupts.deferred(() -> takeBack(request));
        }
        throw failureOf(response);
      } else if (isHeld) {
        failing = null;
      }
    }
  }

  /** As {@link #acquire}, but does not wait, and returns nothing if others hold the lock. */
  public Optional<Lease> tryAcquire(LockRequest lock) {
    try {
      return Optional.of(acquire(lock.waitAtMost(Duration.ZERO)));
    } catch (ProblemException e) {
      if (e.code().equals("lock_held")) {
        return Optional.empty();
      }
      throw e;
    }
  }

  /** Returns null unless the response has a lease. */
  static JsonObject grantIn(Response response) {
    JsonObject granted = response.isSuccess() ? JsonObject.parse(response.body()) : null;
    return granted != null && granted.number(Wire.Lease.TTL_MS) > 0 ? granted : null;
  }

  private static boolean mayPass(Response response) {
    int status = response.status();
    return status == 0 || status == 408 || status == 429 || status >= 500;
  }

  /** Frees the lock that a request without a response may have been granted. */
  private Response takeBack(NodeRequest request) {
    JsonObject granted = grantIn(transport.send(request));
    if (granted == null) {
      return null;
    }
    NodeRequest release = NodeRequest.of("DELETE", Lease.pathOf(granted), null);
    return transport.send(release.timeout(Transport.ONE_ROUND));
  }

  /** The caller does not hold the lock, so as for a read, nothing is unknown to it. */
  private static RuntimeException failureOf(Response response) {
    try {
      Internals.get().decode(response, "GET");
      return new IllegalStateException("the node's response has no lease");
    } catch (RuntimeException failure) {
      return failure;
    }
  }
}
