package dev.handfast.saga;

import static java.util.concurrent.TimeUnit.SECONDS;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.function.BooleanSupplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Responds to a worker's probes. A worker without a health address needs no jdk.httpserver. */
final class HealthServer {
  private static final Pattern ADDRESS = Pattern.compile("(.+):(\\d{1,5})");
  private static final Set<String> METHODS = Set.of("GET", "HEAD");
  private static final int PORT_MAX = 65_535;
  private static final int THREADS_MAX = 16;
  private static final int REQUEST_TIMEOUT_SECONDS = 5;
  private static final int NO_BODY = -1;

  private final Map<String, BooleanSupplier> checksByPath;
  private final HttpServer server;
  // Virtual threads could wait behind the application's, and a late probe restarts the process.
  private final ExecutorService threads =
      new ThreadPoolExecutor(
          0, THREADS_MAX, 60, SECONDS, new SynchronousQueue<>(), WorkerThreads.named("health"));

  static InetSocketAddress parseAddress(String text) {
    Matcher parts = ADDRESS.matcher(text);
    if (!parts.matches() || Integer.parseInt(parts.group(2)) > PORT_MAX) {
      throw new IllegalArgumentException(
          "the health address is `" + text + "`: give HOST:PORT, such as 0.0.0.0:8081");
    }
    var address = new InetSocketAddress(parts.group(1), Integer.parseInt(parts.group(2)));
    if (address.isUnresolved()) {
      throw new IllegalArgumentException(
          "the health address `" + text + "` has an unknown host: give an IP address");
    }
    return address;
  }

  HealthServer(InetSocketAddress address, Map<String, BooleanSupplier> checksByPath) {
    this.checksByPath = checksByPath;
    try {
      server = HttpServer.create(address, 0);
    } catch (IOException e) {
      throw new UncheckedIOException(
          "the health address " + address + " must be a free port of this machine", e);
    }
    server.createContext("/", this::respond);
    server.setExecutor(this::runWithTimeout);
    server.start();
  }

  /** The server's own timeout is a system property, which would affect the application too. */
  private void runWithTimeout(Runnable exchange) {
    Future<?> running = threads.submit(exchange);
    CompletableFuture.delayedExecutor(REQUEST_TIMEOUT_SECONDS, SECONDS, Runnable::run)
        .execute(() -> running.cancel(true));
  }

  private void respond(HttpExchange exchange) throws IOException {
    try (exchange) {
      BooleanSupplier check = checksByPath.get(exchange.getRequestURI().getPath());
      if (check == null || !METHODS.contains(exchange.getRequestMethod())) {
        exchange.sendResponseHeaders(404, NO_BODY);
      } else {
        exchange.sendResponseHeaders(check.getAsBoolean() ? 200 : 503, NO_BODY);
      }
    }
  }

  /** Returns when the port is free, so that the worker can start again. */
  void close() {
    server.stop(0);
    threads.shutdown();
  }
}
