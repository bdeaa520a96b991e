package dev.handfast.saga;

import dev.handfast.JsonCodec;
import dev.handfast.internal.Internals;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The checked definition of a saga in code, with the branches that all SDKs build. */
final class Definition {
  // Long enough for a restart or a rolling deployment, which the node's 30 s are not.
  private static final long STEP_ATTEMPTS = 10;
  private static final long STEP_WITHIN_MS = 900_000;
  private static final List<String> FIXED_FIELDS =
      List.of("name", "resource", "kind", "when", "do", "undo", "message", "sql");

  private final Saga<?> saga;
  private final JsonCodec codec;
  private final Map<Output<?>, Map<String, Object>> branches = new LinkedHashMap<>();
  private final Map<String, SagaFunction<?, ?>> functions = new HashMap<>();
  private final Set<Output<?>> readOutputs = new HashSet<>();
  private final Set<Output<?>> firstFunctions = new HashSet<>();
  private final Map<Output<?>, String> outputsForNothing = new ConcurrentHashMap<>();

  /** Throws IllegalArgumentException if the declaration has a mistake. */
  Definition(Saga<?> saga, JsonCodec codec) {
    this.saga = saga;
    this.codec = codec;
    Set<Object> names = new HashSet<>();
    for (Output<?> branch : saga.branches) {
      Map<String, Object> fields = new LinkedHashMap<>(branch.fields(codec));
      if (!names.add(fields.get("name"))) {
        throw mistake("two branches are named `" + fields.get("name") + "`");
      }
      if (branch instanceof SagaFunction<?, ?> function) {
        addCalls(function, fields);
        if (!"aborted".equals(fields.get("when")) && !followsFunction(fields)) {
          firstFunctions.add(function);
        }
        readOutputs.addAll(function.needs);
        if (function.hasUndo()) {
          readOutputs.add(function);
        }
        functions.put(function.name, function);
      }
      branches.put(branch, fields);
    }
    checkTypes();
  }

  private void checkTypes() {
    CodecValues values = new CodecValues(codec);
    try {
      values.checkType(saga.inputType, "input");
      for (Output<?> branch : branches.keySet()) {
        if (branch instanceof SagaFunction || isRead(branch)) {
          values.checkType(branch.type, nameOf(branch));
        }
      }
    } catch (IllegalArgumentException e) {
      throw mistake(e.getMessage());
    }
  }

  /** Whether a function has accepted the input in every run that reaches the next branch. */
  private boolean followsFunction(Map<String, Object> next) {
    return functions.values().stream()
        .map(branches::get)
        .filter(one -> "step".equals(one.get("kind")) && !"continue".equals(one.get("on_refusal")))
        .filter(one -> !one.containsKey("if") && !one.containsKey("for_each"))
        .anyMatch(
            one ->
                !(next.get("after") instanceof List<?> names) || names.contains(one.get("name")));
  }

  /** Whether no other function may have accepted the input before this one. */
  boolean checksInput(Output<?> function) {
    return firstFunctions.contains(function);
  }

  /** The JSON that a step of the type {@code Void} responds with. */
  String outputForNothing(Output<?> step) {
    return outputsForNothing.computeIfAbsent(
        step, key -> Nothing.outputFor(branches.get(key), branches.values()));
  }

  /** Whether an undo or a later function gets the output. */
  boolean isRead(Output<?> branch) {
    return readOutputs.contains(branch);
  }

  static String route(String prefix, String saga, long version, String step) {
    return "POST " + prefix + "/" + saga + "/" + version + "/" + step;
  }

  private void addCalls(SagaFunction<?, ?> function, Map<String, Object> fields) {
    Map<String, Object> plain = Internals.get().encode(function.plain, codec, true);
    for (String field : FIXED_FIELDS) {
      if (!Objects.equals(fields.get(field), plain.get(field))) {
        throw mistake("`" + function.name + "` is a function, so `" + field + "` is no option");
      }
    }
    if (function.hasUndo() && Boolean.TRUE.equals(fields.get("no_return"))) {
      throw mistake("the undo of `" + function.name + "` would never run: remove it");
    }
    String route = route(saga.prefix, saga.name(), saga.version(), function.name);
    Map<String, Object> call = Map.of("call", route, "body", bodyOf(function, fields));
    fields.put("do", call);
    if (function.hasUndo()) {
      fields.put("undo", call);
    }
    if (!(function instanceof Delivery)) {
      Map<Object, Object> retry = new LinkedHashMap<>();
      retry.put("attempts", STEP_ATTEMPTS);
      retry.put("within_ms", STEP_WITHIN_MS);
      retry.putAll((Map<?, ?>) fields.getOrDefault("retry", Map.of()));
      fields.put("retry", retry);
    }
  }

  private Map<String, Object> bodyOf(SagaFunction<?, ?> function, Map<String, Object> fields) {
    boolean isAfterAbort = "aborted".equals(fields.get("when"));
    Map<String, Object> body = new LinkedHashMap<>(Map.of("input", "{{input}}"));
    Map<String, Object> outputs = new LinkedHashMap<>();
    for (Output<?> need : function.needs) {
      if (!branches.containsKey(need) || "deliver".equals(branches.get(need).get("kind"))) {
        throw mistake("`" + function.name + "` needs an output that no earlier branch has");
      }
      String name = nameOf(need);
      String plain = isAfterAbort ? name + "?" : name;
      outputs.put(name, "{{" + (name.contains(".") ? "outputs[\"" + name + "\"]" : plain) + "}}");
      body.put("outputs", outputs);
    }
    if (fields.containsKey("for_each")) {
      body.put("item", "{{item}}");
      body.put("index", "{{index}}");
    }
    if (isAfterAbort) {
      body.put("reason", "{{reason}}");
    }
    return body;
  }

  private IllegalArgumentException mistake(String what) {
    return new IllegalArgumentException("saga " + saga + ": " + what);
  }

  Saga<?> saga() {
    return saga;
  }

  JsonCodec codec() {
    return codec;
  }

  /** Returns null if no function has this name. */
  SagaFunction<?, ?> function(String name) {
    return functions.get(name);
  }

  String nameOf(Output<?> branch) {
    return (String) branches.get(branch).get("name");
  }

  /** Returns the branch's {@code for_each}, or null. */
  String listExpressionOf(Output<?> branch) {
    return (String) branches.get(branch).get("for_each");
  }

  Map<String, Object> toTree() {
    Map<String, Object> tree = new LinkedHashMap<>();
    tree.put("name", saga.name());
    tree.put("version", (long) saga.version());
    tree.putAll(saga.settings);
    tree.put("branches", new ArrayList<>(branches.values()));
    return tree;
  }
}
