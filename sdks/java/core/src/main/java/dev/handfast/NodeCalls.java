package dev.handfast;

import dev.handfast.internal.Backoff;
import dev.handfast.internal.Interrupts;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Timings;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;

/** The requests about transactions that more than one kind of run makes. */
final class NodeCalls {
  static final String TRANSACTIONS = "/v1/transactions";
  // The text of the block's exception may hold the application's secrets, so the node gets none.
  static final String BLOCK_FAILED = "the application's block failed";

  // How long a request that tidies up is retried after the thread was interrupted.
  private static final Duration AFTER_INTERRUPT = Duration.ofSeconds(2);

  final Transport transport;
  final Timings timings = new Timings();
  // How the gids begin that the client makes. It is empty until the node has refused one.
  private volatile String gidPrefix = "";

  NodeCalls(Transport transport) {
    this.transport = transport;
  }

  static String pathOf(String gid) {
    return TRANSACTIONS + "/" + Transport.escape(gid);
  }

  static JsonObject decode(Response response, String method) {
    JsonObject body = response.isSuccess() ? JsonObject.parse(response.body()) : null;
    if (body != null) {
      return body;
    }
    // A repeated request gets the verdict of the first, but "busy" says nothing about the first.
    boolean isVerdict =
        response.problem() != null
            && Set.of(400, 404, 409, 410, 412, 422).contains(response.status());
    if (!method.equals("GET")
        && (response.isSuccess() || (response.mayHaveArrived() && !isVerdict))) {
      throw new UnknownOutcomeException(null, response.why());
    }
    throw Outcome.failureOf(response);
  }

  Response post(String path, Object body, Duration nodeTime) {
    return transport.send(NodeRequest.of("POST", path, body).nodeTime(nodeTime));
  }

  /** Is {@link #post} for a request that {@link Transport#sendOrFailFast} may take. */
  Response postOrFailFast(String gid, String pathSuffix, Object body, Duration nodeTime) {
    NodeRequest request = NodeRequest.of("POST", pathOf(gid) + pathSuffix, body);
    return transport.sendOrFailFast(request.nodeTime(nodeTime));
  }

  /** Opens a leased transaction. A repeat keeps its retries, since the first may have arrived. */
  Response postOpen(String gid, Object body, boolean isRepeat) {
    NodeRequest request = NodeRequest.of("POST", pathOf(gid) + ":open", body);
    return isRepeat ? transport.send(request) : transport.sendOrFailFast(request);
  }

  String newGid() {
    return gidPrefix + Names.random();
  }

  /** Sends a request that tidies up, even if the thread is interrupted. */
  Response postToTidyUp(String path, Object body, Map<String, String> headers) {
    boolean hurries = Interrupts.isSet() && AFTER_INTERRUPT.compareTo(transport.timeout()) < 0;
    NodeRequest request =
        NodeRequest.of("POST", path, body)
            .headers(headers)
            .timeout(hurries ? AFTER_INTERRUPT : null);
    return Interrupts.deferred(() -> transport.send(request));
  }

  /**
   * Sends a request that starts a transaction. A body without a gid gets one before the first
   * attempt, and another with the token's prefix if the node refuses that.
   */
  Response postNamed(
      String path, Map<String, String> headers, Map<String, Object> body, Duration nodeTime) {
    // The body is encoded when the request is sent, and so has the gid of that moment.
    NodeRequest request = NodeRequest.of("POST", path, body).headers(headers).nodeTime(nodeTime);
    if (body.containsKey(Wire.BeginTransaction.GID)) {
      return transport.sendOrFailFast(request);
    }
    String gid = newGid();
    body.put(Wire.BeginTransaction.GID, gid);
    Response response = transport.sendOrFailFast(request);
    if (!response.code().equals("out_of_scope") || response.mayHaveArrived()) {
      return response;
    }
    List<String> prefixes = response.problem().texts(Wire.Problem.PREFIXES);
    if (prefixes.isEmpty() || prefixes.stream().anyMatch(gid::startsWith)) {
      return response;
    }
    gidPrefix = prefixes.get(0);
    body.put(Wire.BeginTransaction.GID, prefixes.get(0) + Names.random());
    return transport.sendOrFailFast(request);
  }

  /** Repeats the request while the node does not know whether the branch is added. */
  Response postBranch(String gid, Object body, Map<String, String> headers, Duration nodeTime) {
    NodeRequest request =
        NodeRequest.of("POST", pathOf(gid) + "/branches", body).headers(headers).nodeTime(nodeTime);
    Backoff backoff = new Backoff(Duration.ofMillis(20), nodeTime.plus(transport.timeout()));
    Response response = transport.sendOrFailFast(request);
    while (response.status() == 202 && backoff.pause()) {
      response = transport.send(request).afterLostAttempt();
    }
    return response;
  }

  /** Returns the other outcome if the transaction is decided. */
  Outcome askForAbort(String gid, Map<String, String> ticket, boolean isRetryable) {
    return askForAbort(
        gid,
        ticket,
        Map.of(
            Wire.AbortTransaction.REASON,
            BLOCK_FAILED,
            Wire.AbortTransaction.RETRYABLE,
            isRetryable));
  }

  Outcome askForAbort(String gid, Map<String, String> ticket, Map<String, Object> body) {
    Response response = postToTidyUp(pathOf(gid) + ":abort", body, ticket);
    Outcome seen = Outcome.of(gid, response);
    // The token of a called service may not read the transaction.
    if (response.code().equals("wrong_state") && !seen.isKnown() && ticket.isEmpty()) {
      return Interrupts.deferred(() -> poll(gid, Duration.ZERO, Outcome::isKnown));
    }
    return seen;
  }

  /** Makes one attempt at each address, and gives a slow node the client's timeout. */
  Outcome askForAbortOnce(String gid, Map<String, Object> body) {
    NodeRequest request =
        NodeRequest.of("POST", pathOf(gid) + ":abort", body)
            .nodeTime(transport.timeout())
            .timeout(Transport.ONE_ROUND);
    return Outcome.of(gid, transport.send(request));
  }

  /**
   * Asks at least once, and then until the outcome is enough, the time is over, or the thread is
   * interrupted. A refusal in the result is the node's refusal to tell.
   */
  Outcome poll(String gid, Duration within, Predicate<Outcome> isEnough) {
    Backoff backoff = new Backoff(Duration.ofMillis(5), within);
    while (true) {
      Response response =
          transport.send(NodeRequest.of("GET", pathOf(gid), null).timeout(backoff.left()));
      Outcome seen = Outcome.of(gid, response.afterLostAttempt());
      int status = response.status();
      if (seen.view() == null
          && response.problem() != null
          && status < 500
          && status != 408
          && status != 429) {
        return new Outcome(gid, null, seen.why(), new ProblemException(response.problem()));
      }
      if (isEnough.test(seen) || !backoff.pause()) {
        return seen;
      }
    }
  }

  /** Is {@link #poll} until an outcome or a pause, and follows restarts. */
  Outcome pollRestarts(String gid, Duration within) {
    return pollFollowing(gid, within, List.of(Wire.Transaction.RESTARTED_AS));
  }

  /**
   * Also follows the tries of {@link Handfast#retry}. It is only for the application's own wait: a
   * try that asks for its outcome must not take another caller's commit for its own.
   */
  Outcome pollNewestTry(String gid, Duration within) {
    return pollFollowing(
        gid, within, List.of(Wire.Transaction.RESTARTED_AS, Wire.Transaction.LATER_TRY));
  }

  private Outcome pollFollowing(String gid, Duration within, List<String> links) {
    long began = System.nanoTime();
    Outcome seen = poll(gid, within, Outcome::isKnownOrPaused);
    while (seen.view() != null) {
      String next =
          links.stream()
              .map(seen.view()::text)
              .filter(it -> !it.isEmpty())
              .findFirst()
              .orElse(null);
      if (next == null) {
        break;
      }
      seen = poll(next, within.minusNanos(System.nanoTime() - began), Outcome::isKnownOrPaused);
      if (seen.view() == null) {
        // The next try may begin later, or have committed, so a refusal to tell is no failure.
        return new Outcome(gid, null, "its next try is " + next + ": " + seen.why(), null);
      }
    }
    return seen;
  }

  /** Is {@link #pollNewestTry} for a run whose start may still be in an outbox table. */
  Outcome pollPendingRun(String gid, Duration within) {
    Backoff backoff = new Backoff(Duration.ofMillis(5), within);
    while (true) {
      Outcome seen = pollNewestTry(gid, backoff.left());
      if (!(seen.refusal() instanceof ProblemException problem)
          || !problem.code().equals("no_such_transaction")) {
        return seen;
      } else if (!backoff.pause()) {
        return new Outcome(gid, null, "the run has not appeared at the node yet", null);
      }
    }
  }

  /** The highest try that the node lists, from a number on. All tries before that have aborted. */
  int latestTry(String key, int from) {
    String prefix = Names.gidOfTry(key, from).replaceFirst("[0-9]+$", "");
    String path = TRANSACTIONS + "?prefix=" + Transport.escape(prefix);
    Response response = transport.sendOrFailFast(NodeRequest.of("GET", path, null));
    JsonObject page = response.isSuccess() ? JsonObject.parse(response.body()) : null;
    int latest = from;
    // Without the list, the caller only takes longer.
    for (JsonObject line :
        page == null ? List.<JsonObject>of() : page.objects(Wire.TransactionPage.TRANSACTIONS)) {
      String gid = line.text(Wire.TransactionLine.GID);
      String digits = gid.substring(Math.min(prefix.length(), gid.length()));
      if (digits.matches("[0-9]{1,4}")
          && Names.gidOfTry(key, Integer.parseInt(digits)).equals(gid)) {
        latest = Math.max(latest, Integer.parseInt(digits));
      }
    }
    return latest;
  }

  /** Waits for a transaction that has begun, so a refusal to tell says nothing about it. */
  Outcome await(String gid, Duration nodeTime) {
    return poll(gid, nodeTime.plus(transport.timeout()), Outcome::isKnown);
  }
}
