package dev.handfast.internal;

import java.io.IOException;
import java.net.URI;
import java.net.URISyntaxException;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/** One address of a node, or of a standby. */
final class NodeAddress {
  // After this time without a response, the node is asked whether it runs at all.
  private static final long SLOW_MS = 500;
  private static final Duration PROBE_WITHIN = Duration.ofMillis(1500);

  final String base;

  /** Whether the last attempt that has ended got no connection. */
  volatile boolean hasFailedToConnect;

  private final AtomicBoolean isProbing = new AtomicBoolean();
  private final AtomicLong unansweredProbes = new AtomicLong();

  NodeAddress(String text) {
    base = text.strip().replaceFirst("/+$", "");
    if (!isValid(base)) {
      throw new IllegalArgumentException(
          "`" + text + "` is not an address: use http://host:port or https://host");
    }
  }

  private static boolean isValid(String text) {
    try {
      return text.matches("https?://[^?#]+") && new URI(text).getHost() != null;
    } catch (URISyntaxException e) {
      return false;
    }
  }

  /**
   * Sends a request, and gives it up if the node turns out not to answer at all. A paused process
   * closes no connection, and looks like a node that waits for a lock.
   */
  <T> HttpResponse<T> sendWatched(
      HttpClient http, HttpRequest request, HttpResponse.BodyHandler<T> body)
      throws IOException, InterruptedException {
    long unanswered = unansweredProbes.get();
    CompletableFuture<HttpResponse<T>> response = http.sendAsync(request, body);
    try {
      while (unansweredProbes.get() == unanswered) {
        try {
          return response.get(SLOW_MS, TimeUnit.MILLISECONDS);
        } catch (TimeoutException slow) {
          probe(http);
        }
      }
      throw new IOException("the node does not even answer `/healthz`");
    } catch (ExecutionException e) {
      throw e.getCause() instanceof IOException cause ? cause : new IOException(e.getCause());
    } finally {
      response.cancel(true);
    }
  }

  /** One probe serves all requests that wait. */
  private void probe(HttpClient http) {
    if (!isProbing.compareAndSet(false, true)) {
      return;
    }
    HttpRequest probe =
        Transport.newRequest().uri(URI.create(base + "/healthz")).timeout(PROBE_WITHIN).build();
    http.sendAsync(probe, head -> new BoundedBody(PROBE_WITHIN))
        .whenComplete(
            (response, failure) -> {
              if (failure != null) {
                unansweredProbes.incrementAndGet();
              }
              isProbing.set(false);
            });
  }
}
