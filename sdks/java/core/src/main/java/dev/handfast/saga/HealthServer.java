package dev.handfast.saga;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.BufferedInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Answers a worker's probes. It uses a socket, since a runtime may lack {@code jdk.httpserver}. */
final class HealthServer {
  private static final Pattern ADDRESS = Pattern.compile("(.+):(\\d{1,5})");
  private static final Pattern REQUEST_LINE = Pattern.compile("(?:GET|HEAD) ([^ ?]+)");
  private static final int PORT_MAX = 65_535;
  private static final int CONNECTIONS_MAX = 16;
  private static final int HEAD_BYTES_MAX = 8192;
  private static final int READ_WITHIN_MS = 5000;
  private static final long ACCEPT_PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(10);

  private final Map<String, BooleanSupplier> checksByPath;
  private final ThreadFactory threads = WorkerThreads.named("health");
  private final Semaphore connections = new Semaphore(CONNECTIONS_MAX);
  private final ServerSocket listener;
  private final CompletableFuture<Void> accepting;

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
      listener = new ServerSocket(address.getPort(), 0, address.getAddress());
    } catch (IOException e) {
      throw new UncheckedIOException(
          "the health address " + address + " must be a free port of this machine", e);
    }
    accepting = CompletableFuture.runAsync(this::accept, task -> threads.newThread(task).start());
  }

  private void accept() {
    while (!listener.isClosed()) {
      try {
        Socket socket = listener.accept();
        if (connections.tryAcquire()) {
          threads.newThread(() -> respond(socket)).start();
        } else {
          socket.close();
        }
      } catch (IOException e) {
        // The listener is closed, or the process has run out of files for now.
        LockSupport.parkNanos(ACCEPT_PAUSE_NANOS);
      }
    }
  }

  private void respond(Socket socket) {
    try (socket) {
      socket.setSoTimeout(READ_WITHIN_MS);
      String status = statusFor(readHead(new BufferedInputStream(socket.getInputStream())));
      String response = "HTTP/1.1 " + status + "\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
      socket.getOutputStream().write(response.getBytes(US_ASCII));
    } catch (IOException e) {
      // The prober has given up, and counts that as a failure itself.
    } finally {
      connections.release();
    }
  }

  /** Reads the headers too, because closing a socket with unread data resets the connection. */
  private static String readHead(InputStream input) throws IOException {
    StringBuilder head = new StringBuilder();
    while (head.length() < HEAD_BYTES_MAX && head.indexOf("\r\n\r\n", head.length() - 4) < 0) {
      int next = input.read();
      if (next < 0) {
        break;
      }
      head.append((char) next);
    }
    return head.toString();
  }

  private String statusFor(String head) {
    Matcher line = REQUEST_LINE.matcher(head);
    BooleanSupplier check = line.lookingAt() ? checksByPath.get(line.group(1)) : null;
    if (check == null) {
      return "404 Not Found";
    }
    return check.getAsBoolean() ? "200 OK" : "503 Service Unavailable";
  }

  /** Returns when the port is free, so that the worker can start again. */
  void close() {
    try {
      listener.close();
      accepting.exceptionally(failure -> null).join();
    } catch (IOException e) {
      // The worker must end all the same.
    }
  }
}
