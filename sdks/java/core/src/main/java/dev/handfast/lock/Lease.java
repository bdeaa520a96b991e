package dev.handfast.lock;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import dev.handfast.Fence;
import dev.handfast.internal.Interrupts;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A lock that is held, and renewed until it is closed. Any thread may use it.
 *
 * <p>A paused process learns of a loss too late, so write behind {@link
 * dev.handfast.service.Database#fenced}.
 */
public final class Lease implements AutoCloseable {
  // Timers stand still while the machine is suspended, so the clocks are read this often.
  private static final long SLEEP_MILLIS_MAX = 1000;
  private static final long RETRY_MILLIS_MIN = 20;
  private static final ExecutorService THREADS =
      Executors.newCachedThreadPool(
          task -> {
            Thread thread = new Thread(task, "handfast-lease");
            thread.setDaemon(true);
            return thread;
          });

  private final Transport transport;
  private final String path;
  private final Fence fence;
  private final CompletableFuture<LeaseLostException> loss = new CompletableFuture<>();
  private final AtomicBoolean isClosing = new AtomicBoolean();
  private final CountDownLatch closed = new CountDownLatch(1);
  private volatile Term term;

  /** How long the lease surely lasts, from a moment before the request for it was sent. */
  private record Term(Moment sent, long lastsMillis, long ttlMillis) {
    static Term of(Moment sent, long waitedMillis, long ttlMillis) {
      // What the node has measured, less what the clocks may differ by.
      return new Term(sent, (waitedMillis + ttlMillis) * 99 / 100 - 4, ttlMillis);
    }

    long leftMillis() {
      return lastsMillis - sent.elapsedMillis();
    }
  }

  private Lease(Transport transport, String lock, JsonObject granted, Moment sent) {
    this.transport = transport;
    this.path = pathOf(granted);
    this.fence = new Fence(lock, granted.number(Wire.Lease.TOKEN));
    this.term =
        Term.of(sent, granted.number(Wire.Lease.WAITED_MS), granted.number(Wire.Lease.TTL_MS));
  }

  static Lease start(Transport transport, String lock, JsonObject granted, Moment sent) {
    Lease lease = new Lease(transport, lock, granted, sent);
    if (!lease.isHeld()) {
      throw new LeaseLostException(lock, "it was granted too late");
    }
    THREADS.execute(lease::keep);
    return lease;
  }

  static String pathOf(JsonObject granted) {
    return "/v1/leases/" + Transport.escape(granted.text(Wire.Lease.LEASE));
  }

  /** The lock's name and this grant's token, to give to whatever the holder changes. */
  public Fence fence() {
    return fence;
  }

  /** It becomes false before anybody else can get the lock, unless an operator takes that away. */
  public boolean isHeld() {
    if (!isClosing.get() && term.leftMillis() <= 0) {
      lose("it was not renewed in time");
    }
    return !isClosing.get() && !loss.isDone();
  }

  /** Completes when the lock is lost, for example to interrupt the work. A release is no loss. */
  public CompletionStage<LeaseLostException> lost() {
    return loss.minimalCompletionStage();
  }

  /**
   * Releases the lock. If no node responds, it ends with its TTL.
   *
   * @throws LeaseLostException if the lock was lost before
   */
  @Override
  public void close() {
    // A lost lease is not released, because that would skip its delay.
    boolean wasHeld = isHeld();
    if (isClosing.getAndSet(true)) {
      return;
    }
    closed.countDown();
    if (wasHeld) {
      NodeRequest release =
          NodeRequest.of("DELETE", path, null)
              .timeout(Interrupts.isSet() ? Transport.ONE_ROUND : null);
      Response response = Interrupts.deferred(() -> transport.send(release));
      if (hasEnded(response)) {
        lose(response.why());
      }
    }
    if (loss.isDone()) {
      // The work may have thrown the first one, which could not suppress itself.
      throw new LeaseLostException(loss.join());
    }
  }

  private void lose(String why) {
    loss.complete(new LeaseLostException(fence.lock(), why));
  }

  private static boolean hasEnded(Response response) {
    return response.code().equals("lease_lost") || response.code().equals("no_such_lease");
  }

  private void keep() {
    try {
      while (isHeld()) {
        long untilDue = term.leftMillis() - term.ttlMillis() * 2 / 3;
        if (untilDue > 0) {
          closed.await(Math.min(untilDue, SLEEP_MILLIS_MAX), MILLISECONDS);
        } else if (!renew()) {
          long pause = Math.min(term.leftMillis() / 8, SLEEP_MILLIS_MAX);
          closed.await(Math.max(pause, RETRY_MILLIS_MIN), MILLISECONDS);
        }
      }
    } catch (InterruptedException | ExecutionException e) {
      lose("its renewal has failed: " + e);
    }
  }

  /** Makes one attempt, and returns whether the node has extended the lease. */
  private boolean renew() throws InterruptedException, ExecutionException {
    NodeRequest request =
        NodeRequest.of("POST", path + ":renew", Map.of()).timeout(Transport.ONE_ROUND);
    Moment sent = Moment.now();
    Future<Response> attempt = THREADS.submit(() -> transport.send(request));
    try {
      // Half of the time, so that some is left for further attempts.
      Response response = attempt.get(term.leftMillis() / 2, MILLISECONDS);
      JsonObject granted = Locks.grantIn(response);
      // Once it is closed, the renewal may have met this lease's own release.
      if (hasEnded(response) && !isClosing.get()) {
        lose(response.why());
      } else if (granted != null) {
        term = Term.of(sent, 0, granted.number(Wire.Lease.TTL_MS));
      }
      return granted != null;
    } catch (TimeoutException e) {
      attempt.cancel(true);
      return false;
    }
  }
}
