package dev.handfast.saga;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.JsonCodec;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Parent;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.HookedCall;
import dev.handfast.internal.barrier.Outputs;
import dev.handfast.service.CallInfo;
import dev.handfast.service.Refused;
import dev.handfast.service.ServiceCall;
import java.lang.invoke.MethodType;
import java.sql.Connection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * What each function of a saga gets. A value that does not fit its type refuses the step. A step
 * that pauses fails instead, if an earlier function has returned the value or accepted the input.
 */
public final class SagaCall<I> {
  final Definition definition;
  private final Cancellation cancellation;
  private final SagaFunction<I, ?> function;
  private final ServiceCall call;
  private final JsonCodec codec;
  private final JsonObject body;
  private final I input;

  /**
   * Why a run has aborted.
   *
   * @param branch the branch that caused it, or null
   * @param body the JSON of its refusal, or null
   */
  public record Reason(String code, String message, String branch, String body) {}

  SagaCall(
      Definition definition,
      SagaFunction<I, ?> function,
      ServiceCall call,
      Cancellation cancellation) {
    this.cancellation = cancellation;
    this.definition = definition;
    this.function = function;
    this.call = call;
    this.codec = definition.codec();
    String text = new String(call.body(), UTF_8);
    this.body = refusingMisfit("body", () -> Objects.requireNonNull(JsonObject.parse(text)));
    Supplier<I> read = () -> readWholeInput(body.get("input"));
    this.input =
        definition.checksInput(function)
            ? refusingMisfit("input", read)
            : readAfterFunction("input", read);
  }

  private I readWholeInput(Object tree) {
    Class<I> type = function.saga.inputType;
    if (!call.kind().equals("do") || !definition.checksInput(function)) {
      return readInput(tree, type);
    }
    return Defaults.readFixed(
        tree,
        json -> readInput(json, type),
        value -> new InputMapping(codec).write(value, new InputType(type), "input"),
        "input",
        definition);
  }

  public I input() {
    return input;
  }

  public String gid() {
    return call.gid();
  }

  /**
   * The same in all attempts of a step and in its undo, and another for each run, step and item.
   * Give it to a provider as an idempotency key or a reference. If the saga has an edition, it is
   * the {@link #uuidKey}. Otherwise its length varies with the gid and the number of runs.
   */
  public String key() {
    return function.saga.edition.hasUuidKeys() ? uuidKey() : call.gid() + "/" + call.branch();
  }

  /** The {@link #key} as a UUID of 36 characters, with or without an edition. */
  public String uuidKey() {
    return call.uuidKey();
  }

  /** The number of this attempt, from 1. It can repeat after a restart of the node. */
  public int attempt() {
    String number = call.header("Handfast-Attempt");
    return number.isEmpty() ? 1 : Integer.parseInt(number);
  }

  /**
   * Why the worker has interrupted the function's thread, if it has. A function that returns all
   * the same is done, except that a transaction step is rolled back.
   */
  public Optional<StopReason> stopReason() {
    return cancellation.reason();
  }

  /** The caller's trace (W3C Trace Context). It is empty if there is none. */
  public String traceparent() {
    return call.traceparent();
  }

  /** The vendors' data of that trace. It is empty if there is none. */
  public String tracestate() {
    return call.tracestate();
  }

  /** Calls the application's code. The connection is null unless it runs in a transaction. */
  <T> T invoke(String verb, Connection connection, Callable<T> code) throws Exception {
    boolean isStep = verb.equals("do") && !(function instanceof Delivery);
    Callable<T> asParent = () -> Parent.call(isStep ? call.gid() : null, code);
    Callable<T> stoppable =
        () ->
            function instanceof TransactionStep
                ? cancellation.callUnlessStopped(connection, asParent)
                : cancellation.call(connection, asParent);
    if (definition.hook == null) {
      return stoppable.call();
    }
    CallInfo info = HookedCall.describe(call, function.saga.name(), function.name, verb);
    try {
      return HookedCall.run(definition.hook, info, stoppable);
    } finally {
      // The hook may not have run the code, whose end would have done this.
      cancellation.unwatch();
    }
  }

  /** The JSON of the step's output that the node has sent to its undo, or null. */
  byte[] ownOutput() {
    return body.get("output") == null ? null : Json.write(body.get("output")).getBytes(UTF_8);
  }

  /** The output of a branch among the function's needs. If there is none, the step is refused. */
  public <O> O output(Output<O> branch) {
    return findOutput(branch).orElseThrow(() -> missing(branch));
  }

  /** As {@link #output}, for a branch that may be skipped or refused, or may time out. */
  public <O> Optional<O> findOutput(Output<O> branch) {
    return treeOf(branch, false).map(tree -> readOutput(tree, branch));
  }

  /** As {@link #output}, for a branch with {@code forEach}, which has an output for each item. */
  public <O> List<O> outputs(Output<O> branch) {
    return findOutputs(branch).orElseThrow(() -> missing(branch));
  }

  /** As {@link #outputs}, for a branch that may be skipped or refused. */
  public <O> Optional<List<O>> findOutputs(Output<O> branch) {
    return treeOf(branch, true)
        .map(tree -> refusingMisfit(definition.nameOf(branch), () -> (List<?>) tree))
        .map(trees -> trees.stream().map(tree -> readOutput(tree, branch)).toList());
  }

  /** The item of a function with {@code forEach}. */
  public <T> T item(Class<T> type) {
    Object item = body.get("item");
    // The input does not have the codec's form.
    if (listExpression().strip().matches("(?s)input\\b.*")) {
      return refusingMisfit("item", () -> readInput(item, type));
    }
    return refusingMisfit("item", () -> new CodecValues(codec).read(Json.write(item), type));
  }

  /** The place of the {@link #item}, from 0. */
  public int index() {
    listExpression();
    return refusingMisfit("index", () -> ((Number) body.get("index")).intValue());
  }

  /** The cause of the abort, in a function of {@link Saga#afterAbort}. */
  public Reason reason() {
    if (!(body.get("reason") instanceof Map<?, ?> reason)) {
      throw new IllegalStateException("only a function after an abort has a reason");
    }
    Object refusal = reason.get(Wire.AbortReason.BODY);
    return new Reason(
        (String) reason.get(Wire.AbortReason.CODE),
        (String) reason.get(Wire.AbortReason.MESSAGE),
        (String) reason.get(Wire.AbortReason.BRANCH),
        refusal == null ? null : Json.write(refusal));
  }

  /** The body of the refusal that caused the abort. It is empty if the abort had another cause. */
  public <T> Optional<T> refusal(Class<T> type) {
    return Optional.ofNullable(reason().body()).map(json -> codec.read(json, type));
  }

  private String listExpression() {
    String expression = definition.listExpressionOf(function);
    if (expression == null) {
      throw new IllegalStateException("`" + function.name + "` has no forEach, and so no item");
    }
    return expression;
  }

  private Optional<Object> treeOf(Output<?> branch, boolean isList) {
    if (!function.needs.contains(branch)) {
      throw new IllegalStateException(
          "`" + function.name + "` reads an output that is not among its needs");
    }
    String name = definition.nameOf(branch);
    if (isList != (definition.listExpressionOf(branch) != null)) {
      throw new IllegalStateException(
          "`" + name + "`: use outputs() for a branch with forEach, and output() for any other");
    }
    Object tree = body.get("outputs") instanceof Map<?, ?> outputs ? outputs.get(name) : null;
    return Outputs.isNothing(tree) ? Optional.empty() : Optional.ofNullable(tree);
  }

  private <O> O readOutput(Object tree, Output<O> branch) {
    if (tree == null || branch.type == Void.class) {
      return null;
    }
    String name = definition.nameOf(branch);
    if (Outputs.isOmitted(tree)) {
      throw badInput(name, Outputs.WHY_OMITTED);
    }
    CodecValues values = new CodecValues(codec);
    Function<Object, O> read = json -> values.read(Json.write(json), branch.type);
    // A refused undo or delivery is stuck, so only a step refuses the default in an output.
    boolean isStep = call.kind().equals("do") && !(function instanceof Delivery);
    if (isStep && branch instanceof Output.OfBranch) {
      return refusingMisfit(
          name, () -> Defaults.readFixed(tree, read, values::treeOf, name, definition));
    }
    return readAfterFunction(name, () -> read.apply(tree));
  }

  /** A step that pauses does not refuse, because a corrected program could finish the run. */
  private <T> T readAfterFunction(String place, Supplier<T> read) {
    if (!call.kind().equals("do") || !definition.pauses(function)) {
      return refusingMisfit(place, read);
    }
    try {
      return read.get();
    } catch (RuntimeException e) {
      String message =
          "`%s` does not fit its type, although an earlier function has accepted or returned it:"
              + " correct the type or its validator: %s";
      // Without a cause, in which a validator's Refused would still count as a refusal.
      throw new IllegalStateException(message.formatted(place, e.getMessage()));
    }
  }

  @SuppressWarnings("unchecked") // The wrapper of a primitive class is its type argument.
  private <T> T readInput(Object tree, Class<T> type) {
    Class<?> wrapper = MethodType.methodType(type).wrap().returnType();
    return (T) wrapper.cast(new InputMapping(codec).read(tree, new InputType(type)));
  }

  private Refused missing(Output<?> branch) {
    return badInput(definition.nameOf(branch), "it has no output");
  }

  /** It is a refusal, because no retry would make the value fit. */
  static <T> T refusingMisfit(String place, Supplier<T> read) {
    try {
      return read.get();
    } catch (RuntimeException e) {
      throw badInput(place, e.getMessage());
    }
  }

  private static Refused badInput(String place, String why) {
    return new Refused(Map.of("code", "bad_input", "detail", place + ": " + why));
  }
}
