package dev.handfast;

import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Tells the node which blocks of one lease their databases have committed. The node finds them
 * without that, and needs it only to notice a commit that a database has lost.
 */
final class DecisionReports {
  private static final Duration EVERY = Duration.ofMillis(500);
  private static final Duration RETRIED_FOR = Duration.ofSeconds(1);

  private final Transport transport;
  private final String gidPrefix;
  private final String secret;
  private Map<String, List<Integer>> unsent = new HashMap<>();
  private boolean hasThread;

  DecisionReports(Transport transport, String gidPrefix, String secret) {
    this.transport = transport;
    this.gidPrefix = gidPrefix;
    this.secret = secret;
  }

  synchronized void add(String resource, int number) {
    unsent.computeIfAbsent(resource, unused -> new ArrayList<>()).add(number);
    if (!hasThread) {
      Thread thread = new Thread(null, this::keepSending, "handfast-reports", 0, false);
      thread.setDaemon(true);
      try {
        thread.start();
        hasThread = true;
      } catch (OutOfMemoryError noThread) {
        // The block has committed all the same, and the next one tries again.
      }
    }
  }

  /** A client is never closed, so the end of the JVM sends the rest. */
  private void keepSending() {
    Thread atExit = new Thread(() -> send(Transport.ONE_ROUND), "handfast-last-report");
    try {
      Runtime.getRuntime().addShutdownHook(atExit);
      do {
        Thread.sleep(EVERY.toMillis());
      } while (send(RETRIED_FOR));
      Runtime.getRuntime().removeShutdownHook(atExit);
    } catch (IllegalStateException | InterruptedException ending) {
      while (send(Transport.ONE_ROUND)) {
        // There is no time to gather more.
      }
    }
  }

  /** Returns false if there was nothing to send. The next number then starts a new thread. */
  private boolean send(Duration timeout) {
    Map<String, List<Integer>> decided;
    synchronized (this) {
      if (unsent.isEmpty()) {
        hasThread = false;
        return false;
      }
      decided = unsent;
      unsent = new HashMap<>();
    }
    Object body =
        Map.of(
            Wire.ReportDecided.GID_PREFIX,
            gidPrefix,
            Wire.ReportDecided.SECRET,
            secret,
            Wire.ReportDecided.DECIDED,
            decided);
    transport.send(NodeRequest.of("POST", SessionLease.PATH + ":report", body).timeout(timeout));
    return true;
  }
}
