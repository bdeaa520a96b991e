package dev.handfast.internal;

import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Renews the lease of a group's events, or of an idempotency key, beside the work. */
public final class Renewal {
  private static final ExecutorService THREADS = Executors.newCachedThreadPool(Renewal::daemon);
  // It only hands tasks over, so that a slow request delays no other renewal.
  private static final ScheduledThreadPoolExecutor TIMER =
      new ScheduledThreadPoolExecutor(1, Renewal::daemon);

  static {
    TIMER.setRemoveOnCancelPolicy(true);
  }

  private final Transport transport;
  private final NodeRequest request;
  private final long leaseNanos;
  private volatile long sentNanos;
  private volatile boolean hasEnded;
  private volatile Future<?> next;

  /** Begins to renew. {@code sentNanos} is a time before the request for the lease was sent. */
  public Renewal(
      Transport transport, String path, Map<String, ?> body, long leaseMillis, long sentNanos) {
    this.transport = transport;
    this.request = NodeRequest.of("POST", path, body).timeout(Transport.ONE_ROUND);
    this.leaseNanos = TimeUnit.MILLISECONDS.toNanos(leaseMillis);
    this.sentNanos = sentNanos;
    scheduleRenewal(sentNanos + leaseNanos / 3);
  }

  private static Thread daemon(Runnable task) {
    Thread thread = new Thread(task, "handfast-renewal");
    thread.setDaemon(true);
    return thread;
  }

  /** Runs a task on a background thread, which does not keep the JVM alive. */
  public static Future<?> runLater(long delayNanos, Runnable task) {
    return TIMER.schedule(() -> THREADS.execute(task), delayNanos, TimeUnit.NANOSECONDS);
  }

  private void scheduleRenewal(long dueNanos) {
    next = runLater(dueNanos - System.nanoTime(), this::renew);
  }

  private void renew() {
    if (hasEnded) {
      return;
    }
    long now = System.nanoTime();
    Response response = transport.send(request);
    if (response.isSuccess()) {
      sentNanos = now;
      scheduleRenewal(now + leaseNanos / 3);
    } else if (response.mayPass()) {
      scheduleRenewal(System.nanoTime() + leaseNanos / 12);
    } else {
      hasEnded = true;
    }
  }

  /** Whether the lease certainly lasts, with a margin for clocks of different speed. */
  public boolean isHeld() {
    return !hasEnded && System.nanoTime() - sentNanos < leaseNanos / 20 * 19;
  }

  /** Whether it was stopped, or the node has refused a renewal. */
  public boolean hasEnded() {
    return hasEnded;
  }

  public void stop() {
    hasEnded = true;
    next.cancel(false);
  }
}
