package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Collection;
import java.util.SortedSet;
import java.util.TreeSet;
import java.util.function.BooleanSupplier;

/** A caller learns an outcome before the undos and deliveries, which its worker must still run. */
final class DecidedRuns {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final Duration WAIT_MAX = Duration.ofSeconds(10);

  private final Transport transport;
  private final Collection<String> labels;

  DecidedRuns(Handfast client, Collection<String> labels) {
    this.transport = Internals.get().transport(client);
    this.labels = labels;
  }

  /** Waits for the runs that are decided now. A null grace has no limit. */
  void await(Duration grace, BooleanSupplier isStopping) {
    Duration within = grace == null || grace.compareTo(WAIT_MAX) > 0 ? WAIT_MAX : grace;
    Backoff backoff = new Backoff(Duration.ofMillis(10), within);
    SortedSet<String> left = within.isZero() ? null : unfinished();
    // Without the node, no call would come either.
    for (SortedSet<String> now = left; now != null; now = unfinished()) {
      left.retainAll(now);
      if (left.isEmpty() || isStopping.getAsBoolean() || !backoff.pause()) {
        break;
      }
    }
    if (left != null && !left.isEmpty()) {
      String text = "the worker stops, and leaves undos or deliveries of %s to another";
      LOG.log(Level.WARNING, text.formatted(left.first()));
    }
  }

  /** Those that are neither stuck nor wait for a time; null if the node does not tell. */
  private SortedSet<String> unfinished() {
    SortedSet<String> gids = new TreeSet<>();
    for (String label : labels) {
      String path = "/v1/transactions?state=in-doubt&limit=500&saga=" + Transport.escape(label);
      Response response =
          transport.send(NodeRequest.of("GET", path, null).timeout(Transport.ONE_ROUND));
      JsonObject page = response.isSuccess() ? JsonObject.parse(response.body()) : null;
      if (page == null) {
        return null;
      }
      page.objects(Wire.TransactionPage.TRANSACTIONS).stream()
          .filter(run -> !run.flag(Wire.TransactionLine.STUCK))
          .forEach(run -> gids.add(run.text(Wire.TransactionLine.GID)));
    }
    return gids;
  }
}
