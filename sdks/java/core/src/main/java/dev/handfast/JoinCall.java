package dev.handfast;

import java.io.IOException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/**
 * One request to a service that joins the transaction, for any HTTP client. Send the {@link
 * #headers}, and report each response. The transaction commits only if the last one has {@code
 * Handfast-Joined}, so after a gateway's 307 or 503 you may repeat the request with these headers.
 */
@NullMarked
public final class JoinCall {
  /** The header of the request that has the ticket. */
  public static final String JOIN_HEADER = "Handfast-Join";

  /** The header of the response that has the service's branches. */
  public static final String JOINED_HEADER = "Handfast-Joined";

  static final String METHOD_HEADER = "Handfast-Join-Method";
  static final String JOINED_CALL_HEADER = "Handfast-Joined-Call";
  static final String NO_BRANCHES = "none";
  private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

  /** A call's response does not say which branches its service has added. */
  static final class NoReportException extends IllegalStateException {
    private static final long serialVersionUID = 1;

    NoReportException(String message) {
      super(message);
    }
  }

  private final Transaction tx;
  private final String name;
  private final Map<String, String> headers;
  private volatile String obstacle;
  private volatile boolean hasResponse;

  JoinCall(Transaction tx, String ticket, @Nullable String method, Map<String, String> trace) {
    Map<String, String> all = new HashMap<>(trace);
    all.put(JOIN_HEADER, ticket);
    if (method != null) {
      all.put(METHOD_HEADER, method.toUpperCase(Locale.ROOT));
    } else if (!HAS_WARNED.getAndSet(true)) {
      System.getLogger("dev.handfast")
          .log(
              System.Logger.Level.WARNING,
              "with `call()`, a POST that a redirect turns into a GET counts as joined: "
                  + "pass the method, as in `call(\"POST\")`");
    }
    this.tx = tx;
    this.name = ticket.substring(ticket.lastIndexOf('/') + 1);
    this.headers = Map.copyOf(all);
    this.obstacle = "the call `" + name + "` has no response yet: wait for it inside the block";
  }

  /**
   * The ticket, the method and the trace. The ticket is a secret: send it only to your own
   * services.
   */
  public Map<String, String> headers() {
    return headers;
  }

  /**
   * Reports the response.
   *
   * @param joined the values of its header {@code Handfast-Joined}: null or empty if it has none
   * @throws IllegalStateException if a successful response lacks the header, or the header belongs
   *     to another call
   */
  public void responded(int status, @Nullable List<String> joined) {
    List<String> values =
        Arrays.stream((joined == null ? "" : String.join(",", joined)).split(","))
            .map(String::strip)
            .filter(value -> !value.isEmpty())
            .toList();
    List<String> branches = values.stream().filter(value -> !value.equals(NO_BRANCHES)).toList();
    tx.endCall(branches, () -> judge(status, !values.isEmpty(), branches));
  }

  private void judge(int status, boolean hasHeader, List<String> branches) {
    String event = "the called service has responded with " + status + " to `" + name + "`";
    if (!hasHeader && status / 100 == 2) {
      throw new IllegalStateException(
          event
              + ", but the response lacks `Handfast-Joined`, so the service may have committed by"
              + " itself: make its handler join");
    } else if (!branches.stream().allMatch(this::owns)) {
      throw new IllegalStateException(
          event + ", but with the branches of another call: report each response to its own call");
    }
    boolean isJoined =
        branches.isEmpty() ? hasHeader && (status / 100 == 2 || status / 100 == 4) : status < 400;
    if (isJoined) {
      obstacle = null;
      return;
    }
    String why = event + " and has not joined: check the address, and that service's log";
    obstacle = why;
    hasResponse = true;
    if (status >= 400) {
      tx.errorStatus = status;
    }
    // After a 409, another request with these headers may have done other work than this one.
    if (status == 409 || !branches.isEmpty()) {
      tx.fail(new NoReportException(why));
    }
  }

  /** The branches of a third service have a longer call's name, such as {@code call1.1}. */
  private boolean owns(String branch) {
    return branch.startsWith(name + ":") || branch.startsWith(name + ".");
  }

  /** Why the call keeps the transaction from committing, or null. */
  IllegalStateException obstacle() {
    String why = obstacle;
    if (why == null) {
      return null;
    }
    return hasResponse ? new NoReportException(why) : new IllegalStateException(why);
  }

  /** Reports that there is no response. The transaction then aborts. */
  public void failed(Throwable cause) {
    Objects.requireNonNull(cause);
    tx.fail(new IOException("the call `" + name + "` has failed: " + cause, cause));
  }
}
