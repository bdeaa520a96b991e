package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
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
    return new Request(plus(Wire.BeginTransaction.BRANCHES, List.of(branches)));
  }

  /** The values that templates can use as <code>{{input.field}}</code>. */
  public Request input(Object input) {
    return new Request(plus(Wire.BeginTransaction.INPUT, input));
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
    return new Request(plus(Wire.BeginTransaction.DEADLINE_MS, deadline));
  }

  /** The time for the votes. The default is 5 s. */
  public Request timeout(Duration timeout) {
    return new Request(plus(Wire.BeginTransaction.TIMEOUT_MS, timeout));
  }

  /** Locks that are held until the transaction has ended everywhere. */
  public Request locks(String... names) {
    return new Request(plus(Wire.BeginTransaction.LOCKS, List.of(names)));
  }

  /** How long it waits for its locks. */
  public Request lockWait(Duration wait) {
    return new Request(plus(Wire.BeginTransaction.LOCK_WAIT_MS, wait));
  }

  /** {@code serializable}, or for a whole transaction that only reads, {@code snapshot}. */
  public Request isolation(String isolation) {
    return new Request(plus(Wire.BeginTransaction.ISOLATION, isolation));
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
    return new Request(plus(Wire.BeginTransaction.ACK, ack));
  }

  /** Where the decision is stored. */
  public Request decide(String decide) {
    return new Request(plus(Wire.BeginTransaction.DECIDE, decide));
  }

  /**
   * The resources that a block will join, which saves a request for each. The transaction aborts if
   * one of them is not joined.
   */
  public Request sessions(String... resources) {
    return new Request(
        plus(
            Wire.BeginTransaction.SESSIONS,
            Arrays.stream(resources)
                .distinct()
                .collect(Collectors.toMap(name -> name, name -> name))));
  }

  Request gid(String gid) {
    return new Request(plus(Wire.BeginTransaction.GID, gid));
  }

  /** The call with which the node asks whether an outbox's local transaction has committed. */
  Request ask(String resource, Call call) {
    return new Request(plus(Wire.BeginTransaction.ASK, new Ask(resource, call)));
  }

  private static final class Ask extends Fields {
    Ask(String resource, Call call) {
      super(Map.of(Wire.Ask.RESOURCE, resource, Wire.Ask.CALL, call));
    }
  }

  Set<String> sessionNames() {
    JsonObject sessions = JsonObject.of(fields.get(Wire.BeginTransaction.SESSIONS));
    return sessions == null ? Set.of() : sessions.map().keySet();
  }

  Duration votesTime() {
    return duration(Wire.BeginTransaction.TIMEOUT_MS, DEFAULT_VOTES);
  }

  Duration locksTime() {
    return fields.containsKey(Wire.BeginTransaction.LOCKS)
        ? duration(Wire.BeginTransaction.LOCK_WAIT_MS, DEFAULT_LOCK_WAIT)
        : Duration.ZERO;
  }

  /** The longest time for the locks, and then all steps in turn. */
  Duration stepsTime() {
    Duration steps =
        list(Wire.BeginTransaction.BRANCHES, Branch.class).stream()
            .map(Branch::nodeTime)
            .reduce(Duration.ZERO, Duration::plus);
    return locksTime()
        .plus(Collections.min(List.of(steps, duration(Wire.BeginTransaction.DEADLINE_MS, steps))));
  }
}
