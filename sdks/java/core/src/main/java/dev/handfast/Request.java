package dev.handfast;

import dev.handfast.internal.JsonObject;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/**
 * Describes a transaction, with the fields of the HTTP API. It is immutable: each method returns a
 * copy.
 */
@NullMarked
public final class Request extends Fields {
  // The node's defaults.
  static final Duration DEFAULT_VOTES = Duration.ofSeconds(5);
  private static final Duration DEFAULT_LOCK_WAIT = Duration.ofSeconds(5);

  private Request(Map<String, Object> fields) {
    super(fields);
  }

  /** A transaction with your name for it. It commits at most once under that name. */
  public static Request of(String gid) {
    return create().gid(gid);
  }

  /** A transaction whose gid the client makes, so that a repeated call runs again. */
  public static Request create() {
    return new Request(Map.of());
  }

  /** The branches, in place of any earlier ones. */
  public Request branches(Branch... branches) {
    return new Request(plus("branches", List.of(branches)));
  }

  /** The values that templates can use as <code>{{input.field}}</code>. */
  public Request input(Object input) {
    return new Request(plus("input", input));
  }

  /**
   * Adds a label, by which {@link Handfast#listRuns} finds the transaction. A null or empty text
   * leaves it out. A block with labels uses no session lease.
   */
  public Request label(String name, @Nullable String text) {
    return new Request(plusLabel(name, text));
  }

  /** The time until the decision. For a block, the default is 60 s. */
  public Request deadline(Duration deadline) {
    return new Request(plus("deadline_ms", deadline));
  }

  /** The time for the votes. The default is 5 s. */
  public Request timeout(Duration timeout) {
    return new Request(plus("timeout_ms", timeout));
  }

  /** Locks that are held until the transaction has ended everywhere. */
  public Request locks(String... names) {
    return new Request(plus("locks", List.of(names)));
  }

  /** How long it waits for its locks. */
  public Request lockWait(Duration wait) {
    return new Request(plus("lock_wait_ms", wait));
  }

  /** {@code serializable}, or for a whole transaction that only reads, {@code snapshot}. */
  public Request isolation(String isolation) {
    return new Request(plus("isolation", isolation));
  }

  /** The isolation across its databases. */
  public Request isolation(Isolation isolation) {
    return isolation(isolation.name().toLowerCase(Locale.ROOT));
  }

  /** When the node responds to the commit. */
  public Request ack(Ack ack) {
    return ack(ack.name().toLowerCase(Locale.ROOT));
  }

  /**
   * {@code applied} to wait until the databases have committed, or {@code decided}. A block that
   * has written to a database waits by default, so that the caller reads its own writes.
   */
  public Request ack(String ack) {
    return new Request(plus("ack", ack));
  }

  /** Where the decision is stored. */
  public Request decide(String decide) {
    return new Request(plus("decide", decide));
  }

  /**
   * The resources that a block will join, which saves a request for each. The transaction aborts if
   * one of them is not joined.
   */
  public Request sessions(String... resources) {
    return new Request(
        plus(
            "sessions",
            Arrays.stream(resources)
                .distinct()
                .collect(Collectors.toMap(name -> name, name -> name))));
  }

  Request gid(String gid) {
    return new Request(plus("gid", gid));
  }

  /** The call with which the node asks whether an outbox's local transaction has committed. */
  Request ask(String resource, Call call) {
    return new Request(plus("ask", new Ask(resource, call)));
  }

  private static final class Ask extends Fields {
    Ask(String resource, Call call) {
      super(Map.of("resource", resource, "call", call));
    }
  }

  Set<String> sessionNames() {
    JsonObject sessions = JsonObject.of(fields.get("sessions"));
    return sessions == null ? Set.of() : sessions.map().keySet();
  }

  Duration votesTime() {
    return duration("timeout_ms", DEFAULT_VOTES);
  }

  Duration locksTime() {
    return fields.containsKey("locks")
        ? duration("lock_wait_ms", DEFAULT_LOCK_WAIT)
        : Duration.ZERO;
  }

  /** The longest time for the locks, and then all steps in turn. */
  Duration stepsTime() {
    Duration steps =
        list("branches", Branch.class).stream()
            .map(Branch::nodeTime)
            .reduce(Duration.ZERO, Duration::plus);
    return locksTime().plus(Collections.min(List.of(steps, duration("deadline_ms", steps))));
  }
}
