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
 * What each function of a saga gets. A value that does not fit its type fails the attempt, so the
 * run pauses. It refuses the step only under {@link dev.handfast.OnExhausted#ABORT}.
 */
public final class SagaCall<I> {
  private static final String BAD_INPUT = "bad_input";

  final Definition definition;
  private final Cancellation cancellation;
  private final SagaFunction<I, ?> function;
  private final ServiceCall call;
  private final String key;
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
      String key,
      Cancellation cancellation) {
    this.cancellation = cancellation;
    this.definition = definition;
    this.function = function;
    this.call = call;
    this.key = key;
    this.codec = definition.codec();
    String text = new String(call.body(), UTF_8);
    this.body = read("body", () -> Objects.requireNonNull(JsonObject.parse(text)));
    this.input = read("input", () -> readWholeInput(body.get("input")));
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
   * Give it to a provider as an idempotency key or a reference. It is a UUID, except in a version
   * that is stored without an edition.
   */
  public String key() {
    return key;
  }

  boolean hasPlainKey() {
    return key.equals(plainKeyOf(call));
  }

  static String plainKeyOf(ServiceCall call) {
    return call.gid() + "/" + call.branch();
  }

  /** The {@link #key} as a UUID of 36 characters, in every version. */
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

  /** The output of a branch among the function's needs. If there is none, it does not fit. */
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
        .map(tree -> read(definition.nameOf(branch), () -> (List<?>) tree))
        .map(trees -> trees.stream().map(tree -> readOutput(tree, branch)).toList());
  }

  /** The item of a function with {@code forEach}. */
  public <T> T item(Class<T> type) {
    Object item = body.get("item");
    // The input does not have the codec's form.
    if (listExpression().strip().matches("(?s)input\\b.*")) {
      return read("item", () -> readInput(item, type));
    }
    return read("item", () -> new CodecValues(codec).read(Json.write(item), type));
  }

  /** The place of the {@link #item}, from 0. */
  public int index() {
    listExpression();
    return read("index", () -> ((Number) body.get("index")).intValue());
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
      throw misfit(BAD_INPUT, name + ": " + Outputs.WHY_OMITTED);
    }
    CodecValues values = new CodecValues(codec);
    Function<Object, O> decode = json -> values.read(Json.write(json), branch.type);
    // A refused undo or delivery is stuck, so only a step refuses the default in an output.
    if (isStep() && !(branch instanceof SagaFunction)) {
      return read(name, () -> Defaults.readFixed(tree, decode, values::treeOf, name, definition));
    }
    return read(name, () -> decode.apply(tree));
  }

  private boolean isStep() {
    return call.kind().equals("do") && !(function instanceof Delivery);
  }

  @SuppressWarnings("unchecked") // The wrapper of a primitive class is its type argument.
  private <T> T readInput(Object tree, Class<T> type) {
    Class<?> wrapper = MethodType.methodType(type).wrap().returnType();
    return (T) wrapper.cast(new InputMapping(codec).read(tree, new InputType(type)));
  }

  private RuntimeException missing(Output<?> branch) {
    return misfit(BAD_INPUT, definition.nameOf(branch) + ": it has no output");
  }

  /** Reads a value, and throws a {@link #misfit} if that fails. */
  <T> T read(String place, Supplier<T> value) {
    try {
      return value.get();
    } catch (Defaults.GeneratedException e) {
      // Only the sender could have given the value, so no corrected program would finish the run.
      throw refusal(BAD_INPUT, place + ": " + e.getMessage());
    } catch (RuntimeException e) {
      // Without a cause, in which a validator's Refused would still count as a refusal.
      throw misfit(BAD_INPUT, place + ": " + e.getMessage());
    }
  }

  /**
   * A step fails, because a corrected program could finish its run. An undo or a delivery refuses,
   * which undoes nothing, and shows it to an operator at once.
   */
  RuntimeException misfit(String code, String detail) {
    if (!isStep() || definition.aborts(function)) {
      return refusal(code, detail);
    }
    return new IllegalStateException(
        "a value does not fit its type: correct the type or its validator, or cancel the run: "
            + detail);
  }

  private static Refused refusal(String code, String detail) {
    return new Refused(Map.of("code", code, "detail", detail));
  }
}
