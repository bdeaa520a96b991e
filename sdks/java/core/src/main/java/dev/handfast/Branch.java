package dev.handfast;

import dev.handfast.internal.Wire;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;

/**
 * One participant's part of a transaction, with the fields of the HTTP API. It is immutable: each
 * method returns a copy. Expressions are written without braces.
 */
public final class Branch extends Fields {
  // The node's defaults.
  static final Duration DEFAULT_STEP = Duration.ofSeconds(30);
  private static final Duration DEFAULT_POLL = Duration.ofHours(1);
  // The node responds at once if a run waits for longer than this.
  private static final Duration SHORT_WAIT = Duration.ofSeconds(5);

  private Branch(Map<String, Object> fields) {
    super(fields);
  }

  /** SQL, keys or a reservation, which vote before the decision. */
  public static Branch prepare(String name, String resource) {
    return of("prepare", name).resource(resource);
  }

  /** An action that is done at once, and undone after an abort. */
  public static Branch step(String name, String resource) {
    return of("step", name).resource(resource);
  }

  /** A message or call that is sent after the decision, until it succeeds. */
  public static Branch delivery(String name, String resource) {
    return of("deliver", name).resource(resource);
  }

  /**
   * A delivery that starts a stored saga, whose run appears shortly after the commit. The run needs
   * a gid, and takes no {@code ack}. Its gid, and any string of its input, can be a {@link
   * Template}.
   */
  public static Branch start(String name, SagaRun run) {
    return delivery(name, "sagas").action(run.toStart());
  }

  /**
   * Events that are appended, in this order, if and only if the transaction commits. Separate
   * branches append in any order.
   */
  public static Branch events(String name, NewEvent... events) {
    return new Branch(prepare(name, "events").plus(Wire.Branch.EVENTS, List.of(events)));
  }

  /** A wait for a signal or a time. */
  public static Branch waiting(String name) {
    return of("wait", name);
  }

  /** The predecessors. With none, the branch starts at once, and a delivery at the decision. */
  public Branch after(String... names) {
    return new Branch(plus(Wire.Branch.AFTER, List.of(names)));
  }

  /** The API's {@code if}: the branch is skipped unless the expression is true. */
  public Branch onlyIf(String expression) {
    return new Branch(plus(Wire.Branch.IF, expression));
  }

  /** Aborts the transaction unless the expression is true. */
  public Branch require(String expression) {
    return new Branch(plus(Wire.Branch.REQUIRE, expression));
  }

  /** Aborts the transaction with this reason unless the expression is true. */
  public Branch require(String expression, String reason) {
    return new Branch(
        plus(
            Wire.Branch.REQUIRE,
            Map.of(Wire.Require.THAT, expression, Wire.Require.REASON, reason)));
  }

  /** Runs the branch for each item of a list. */
  public Branch forEach(String expression) {
    return new Branch(plus(Wire.Branch.FOR_EACH, expression));
  }

  /** How many items run at the same time. */
  public Branch atOnce(int items) {
    return new Branch(plus(Wire.Branch.AT_ONCE, items));
  }

  /** The statements of a branch that prepares. */
  public Branch sql(Sql... statements) {
    return new Branch(plus(Wire.Branch.SQL, List.of(statements)));
  }

  /** The operations at a shard, as JSON values. */
  public Branch keys(Object... operations) {
    return new Branch(plus(Wire.Branch.KEYS, List.of(operations)));
  }

  /** Aborts the transaction unless the one stream of the branch's events is in this state. */
  public Branch expect(Expect state) {
    return new Branch(plus(Wire.Branch.EXPECT, state.value));
  }

  /** Adds a condition like {@link #expect}, for any stream. */
  public Branch check(CharSequence stream, Expect state) {
    List<StreamCheck> checks = new ArrayList<>(list(Wire.Branch.CHECKS, StreamCheck.class));
    checks.add(new StreamCheck(stream, state));
    return new Branch(plus(Wire.Branch.CHECKS, checks));
  }

  private static final class StreamCheck extends Fields {
    StreamCheck(CharSequence stream, Expect state) {
      super(
          Map.of(
              Wire.StreamCheck.STREAM,
              NewEvent.nameOf(stream),
              Wire.StreamCheck.EXPECT,
              state.value));
    }
  }

  /** The isolation level of the statements. */
  public Branch isolation(String level) {
    return new Branch(plus(Wire.Branch.ISOLATION, level));
  }

  /** The time for each statement. */
  public Branch statementTimeout(Duration timeout) {
    return new Branch(plus(Wire.Branch.STATEMENT_TIMEOUT_MS, timeout));
  }

  /** How long a statement waits for a row. */
  public Branch lockTimeout(Duration timeout) {
    return new Branch(plus(Wire.Branch.LOCK_TIMEOUT_MS, timeout));
  }

  /** Refuses the branch if its participant has seen a newer token of the lock. */
  public Branch fence(Fence fence) {
    return new Branch(
        plus(
            Wire.Branch.FENCE,
            Map.of(Wire.Fence.LOCK, fence.lock(), Wire.Fence.TOKEN, fence.token())));
  }

  /** The API's {@code do}: what a step or a delivery does. */
  public Branch action(Call call) {
    return new Branch(plus(Wire.Branch.DO, call));
  }

  /** What undoes a step, or a signal that a wait does not use. */
  public Branch undo(Call call) {
    return new Branch(plus(Wire.Branch.UNDO, call));
  }

  /** The API's {@code try}: what makes a reservation. */
  public Branch reserve(Call call) {
    return new Branch(plus(Wire.Branch.TRY, call));
  }

  /** What confirms a reservation. */
  public Branch confirm(Call call) {
    return new Branch(plus(Wire.Branch.CONFIRM, call));
  }

  /** What cancels a reservation. */
  public Branch cancel(Call call) {
    return new Branch(plus(Wire.Branch.CANCEL, call));
  }

  /** The schedule of the calls. */
  public Branch retry(Retry schedule) {
    return new Branch(plus(Wire.Branch.RETRY, schedule));
  }

  /** The schedule of the undo's calls. */
  public Branch undoRetry(Retry schedule) {
    return new Branch(plus(Wire.Branch.UNDO_RETRY, schedule));
  }

  /** What the service's responses mean. */
  public Branch responses(Responses rules) {
    return new Branch(plus(Wire.Branch.RESPONSES, rules));
  }

  /** Asks for the result of a job that the step has started. */
  public Branch poll(Poll poll) {
    return new Branch(plus(Wire.Branch.POLL, poll));
  }

  /** How long a step that answers later may take. */
  public Branch replyWithin(Duration time) {
    return new Branch(plus(Wire.Branch.REPLY_WITHIN_MS, time));
  }

  /** An undo that does not find its object has succeeded. */
  public Branch absentIsUndone() {
    return new Branch(plus(Wire.Branch.ABSENT_IS_UNDONE, true));
  }

  /** The step cannot be undone, so its success decides the commit. */
  public Branch noReturn() {
    return new Branch(plus(Wire.Branch.NO_RETURN, true));
  }

  /** {@code abort} or {@code continue}. */
  public Branch onRefusal(String choice) {
    return new Branch(plus(Wire.Branch.ON_REFUSAL, choice));
  }

  /** What follows the step's refusal. */
  public Branch onRefusal(OnRefusal choice) {
    return onRefusal(choice.name().toLowerCase(Locale.ROOT));
  }

  /** What follows when this step has used up its retries. It is only for a step of a saga. */
  public Branch onExhausted(OnExhausted choice) {
    if (!isStep()) {
      throw new IllegalArgumentException("`" + name() + "` is no step: remove its onExhausted");
    }
    return new Branch(plus(Wire.Branch.ON_EXHAUSTED, choice.name().toLowerCase(Locale.ROOT)));
  }

  /** Limits its calls over all workers and versions. It is only for a branch of a saga. */
  public Branch limit(StepLimit limit) {
    return new Branch(plus(Wire.Branch.LIMIT, limit));
  }

  /** What an undo does that lacks its step's output: {@code wait} or {@code continue}. */
  public Branch withoutOutput(String choice) {
    return new Branch(plus(Wire.Branch.WITHOUT_OUTPUT, choice));
  }

  /** The API's {@code compensation}. */
  public Branch compensation(String choice) {
    return new Branch(plus(Wire.Branch.COMPENSATION, choice));
  }

  /** The message of a delivery. */
  public Branch message(Message message) {
    return new Branch(plus(Wire.Branch.MESSAGE, message));
  }

  /** With {@code aborted}, a delivery is sent after an abort instead. */
  public Branch when(String outcome) {
    return new Branch(plus(Wire.Branch.WHEN, outcome));
  }

  /** Deliveries with the same key arrive in order. In a saga, it can be a template. */
  public Branch orderKey(CharSequence key) {
    return new Branch(
        plus(Wire.Branch.ORDER_KEY, new WithTemplatesInSagas(Objects.requireNonNull(key))));
  }

  /** The signal that ends a wait. */
  public Branch signal(String name) {
    return new Branch(plus(Wire.Branch.SIGNAL, name));
  }

  /** The signals of which any ends a wait. */
  public Branch signals(String... names) {
    return new Branch(plus(Wire.Branch.SIGNALS, List.of(names)));
  }

  /** A signal for which the expression is false does not end the wait. */
  public Branch accept(String expression) {
    return new Branch(plus(Wire.Branch.ACCEPT, expression));
  }

  /** How long a wait for a signal lasts. */
  public Branch within(Duration time) {
    return new Branch(plus(Wire.Branch.WITHIN_MS, time));
  }

  /** How long a wait lasts, or a delivery is held back. */
  public Branch delay(Duration time) {
    return new Branch(plus(Wire.Branch.DELAY_MS, time));
  }

  /** When a wait ends, or a delivery is sent. */
  public Branch until(Instant time) {
    return new Branch(plus(Wire.Branch.UNTIL, time.toString()));
  }

  /** When a wait ends, or a delivery is sent, from an input or output. */
  public Branch until(Template time) {
    return new Branch(plus(Wire.Branch.UNTIL, text(time)));
  }

  /** {@code abort} or {@code continue}. */
  public Branch onTimeout(String choice) {
    return new Branch(plus(Wire.Branch.ON_TIMEOUT, choice));
  }

  /**
   * Signals for which the expression, such as {@code data.charge}, is the same are repeats. With a
   * {@link #resource} and an {@link #undo}, each id that the run does not use is undone.
   */
  public Branch id(String expression) {
    return new Branch(plus(Wire.Branch.ID, expression));
  }

  /** The resource that gets the undo of a wait. */
  public Branch resource(String name) {
    return new Branch(plus(Wire.Branch.RESOURCE, name));
  }

  /**
   * With {@code drop}, a signal that a wait without an undo did not take is dropped. Otherwise it
   * is shown to an operator.
   */
  public Branch unused(String choice) {
    return new Branch(plus(Wire.Branch.UNUSED, choice));
  }

  /** The name of the branch. */
  public String name() {
    return (String) fields.get(Wire.Branch.NAME);
  }

  private static Branch of(String kind, String name) {
    return new Branch(Map.of(Wire.Branch.KIND, kind, Wire.Branch.NAME, name));
  }

  boolean isStep() {
    return fields.get(Wire.Branch.KIND).equals("step");
  }

  boolean runsAtOnce() {
    return isStep() || fields.get(Wire.Branch.KIND).equals("wait");
  }

  boolean isForAbort() {
    return "aborted".equals(fields.get(Wire.Branch.WHEN));
  }

  boolean hasSql() {
    return fields.containsKey(Wire.Branch.SQL);
  }

  /** The longest time for which the node holds back a response for this branch. */
  Duration nodeTime() {
    if (!isStep()) {
      return runsAtOnce() ? SHORT_WAIT : Duration.ZERO;
    }
    Duration calls =
        fields.get(Wire.Branch.RETRY) instanceof Retry retry
            ? retry.duration(Wire.Retry.WITHIN_MS, DEFAULT_STEP)
            : DEFAULT_STEP;
    Duration polls =
        fields.get(Wire.Branch.POLL) instanceof Poll poll
            ? poll.duration(Wire.Poll.WITHIN_MS, DEFAULT_POLL)
            : Duration.ZERO;
    return calls.plus(polls).plus(duration(Wire.Branch.REPLY_WITHIN_MS, Duration.ZERO));
  }
}
