package dev.handfast.saga;

import dev.handfast.JsonCodec;
import dev.handfast.internal.Edition;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Timings;
import dev.handfast.internal.Wire;
import dev.handfast.internal.guesses.Nothing;
import dev.handfast.service.CallHook;
import dev.handfast.service.Database;
import dev.handfast.service.ErrorDescriber;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The checked definition of a saga in code, with the branches that all SDKs build. */
final class Definition {
  private static final System.Logger LOG = System.getLogger("dev.handfast");

  // Long enough for a restart or a rolling deployment, which the node's 30 s are not.
  private static final long STEP_ATTEMPTS = 10;
  private static final long STEP_WITHIN_MS = 900_000;
  private static final List<String> FIXED_FIELDS =
      List.of(
          Wire.Branch.NAME,
          Wire.Branch.RESOURCE,
          Wire.Branch.KIND,
          Wire.Branch.WHEN,
          Wire.Branch.DO,
          Wire.Branch.UNDO,
          Wire.Branch.MESSAGE,
          Wire.Branch.SQL);

  /** The hook of the one worker or handler that has made this definition, or null. */
  volatile CallHook hook;

  /** That of the one worker that has made this definition, or null. */
  volatile ErrorDescriber describer;

  /** Those of the client that serves it. A route has a client only from its registration on. */
  volatile Timings timings = new Timings();

  private final Saga<?> saga;
  private final JsonCodec codec;
  private final Map<Output<?>, Map<String, Object>> branches = new LinkedHashMap<>();
  private final Map<String, SagaFunction<?, ?>> functions = new HashMap<>();
  private final Map<Object, Object> stepOptions = new LinkedHashMap<>();
  private final Set<Output<?>> readOutputs = new HashSet<>();
  private final Set<Output<?>> firstFunctions = new HashSet<>();
  private final Set<Output<?>> abortingSteps = new HashSet<>();
  private final Map<Output<?>, String> placeholders = new ConcurrentHashMap<>();
  private final Set<String> warnedSubjects = ConcurrentHashMap.newKeySet();

  /** Throws IllegalArgumentException if the declaration has a mistake. */
  Definition(Saga<?> saga, JsonCodec codec) {
    this.saga = saga;
    this.codec = codec;
    Set<Object> names = new HashSet<>();
    for (Output<?> branch : saga.branches) {
      Map<String, Object> fields = new LinkedHashMap<>(branch.fields(codec));
      if (!names.add(fields.get(Wire.Branch.NAME))) {
        throw mistake("two branches are named `" + fields.get(Wire.Branch.NAME) + "`");
      }
      if (branch instanceof SagaFunction<?, ?> function) {
        addCalls(function, fields);
        if (!"aborted".equals(fields.get(Wire.Branch.WHEN)) && !followsFunction(fields)) {
          firstFunctions.add(function);
        }
        readOutputs.addAll(function.needs);
        if (function.undoTakesOutput()) {
          readOutputs.add(function);
        }
        functions.put(function.name, function);
      } else if (branch instanceof Wait<?, ?> wait) {
        addUndo(wait, fields);
      }
      checkUndoOfWait(fields);
      Object onExhausted =
          fields.getOrDefault(
              Wire.Branch.ON_EXHAUSTED, saga.defaults.get(Wire.Defaults.ON_EXHAUSTED));
      if ("step".equals(fields.get(Wire.Branch.KIND)) && "abort".equals(onExhausted)) {
        abortingSteps.add(branch);
      }
      moveStepOptions(fields);
      branches.put(branch, fields);
    }
    checkTypes();
  }

  /** Moves the options that the node keeps in {@code defaults.steps} out of a branch. */
  private void moveStepOptions(Map<String, Object> fields) {
    Map<String, Object> options = new LinkedHashMap<>();
    if (fields.remove(Wire.Branch.ON_EXHAUSTED) instanceof String choice) {
      options.put(Wire.StepOptions.ON_EXHAUSTED, choice);
    }
    if (fields.remove(Wire.Branch.LIMIT) instanceof Map<?, ?> limit) {
      options.put(Wire.StepOptions.LIMIT, limit);
    }
    if (!options.isEmpty()) {
      stepOptions.put(fields.get(Wire.Branch.NAME), options);
    }
  }

  /** Returns the definitions by labels such as {@code order@1}, in the order of their versions. */
  static Map<String, Definition> serveAll(Collection<? extends Saga<?>> sagas, JsonCodec codec) {
    Map<String, Definition> definitions = new LinkedHashMap<>();
    for (Saga<?> saga : sagas.stream().sorted(Comparator.comparing(Saga::version)).toList()) {
      if (definitions.put(saga.toString(), saga.serve(codec)) != null) {
        throw new IllegalArgumentException("saga " + saga + " is declared twice");
      }
    }
    return definitions;
  }

  /** A stored version is not checked again, because its open runs need their worker. */
  void checkBeforeStoring() {
    functions.values().forEach(this::checkNullTests);
  }

  /** A function with an output type may return null too, and then looks as if it had not run. */
  private void checkNullTests(SagaFunction<?, ?> step) {
    if (step instanceof Delivery || listExpressionOf(step) != null) {
      return;
    }
    String message =
        "a condition tests the output of `%s`, which may return nothing: ".formatted(step.name)
            + "to test the step, write `refused(%1$s)` or `ran(%1$s)`".formatted(step.name);
    if (Nothing.isUnclear(branches.get(step), branches.values())) {
      throw mistake(message);
    }
    if (Nothing.isComparedWithNull(step.name, branches.values())) {
      warn(message);
    }
  }

  void warn(String message) {
    LOG.log(Level.WARNING, "saga " + saga + ": " + message);
  }

  /** Logs only the first warning about a subject, which each run would otherwise repeat. */
  void warnOnce(String subject, String message) {
    if (warnedSubjects.add(subject)) {
      warn(message);
    }
  }

  boolean hasWarnedOf(String subject) {
    return warnedSubjects.contains(subject);
  }

  private void checkTypes() {
    CodecValues values = new CodecValues(codec);
    if (new InputType(saga.inputType).isKotlinClass() && values.lacksReader(saga.inputType)) {
      throw mistake(
          "Jackson cannot construct the input: use a data class, and add jackson-module-kotlin to"
              + " the mapper");
    }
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
        .filter(function -> !(function instanceof Delivery))
        .map(branches::get)
        .filter(one -> !"continue".equals(one.get(Wire.Branch.ON_REFUSAL)))
        .filter(one -> !one.containsKey(Wire.Branch.IF) && !one.containsKey(Wire.Branch.FOR_EACH))
        .anyMatch(
            one ->
                !(next.get(Wire.Branch.AFTER) instanceof List<?> names)
                    || names.contains(one.get(Wire.Branch.NAME)));
  }

  /** Whether no other function may have accepted the input before this one. */
  boolean checksInput(Output<?> function) {
    return firstFunctions.contains(function);
  }

  /** Whether it is a step that says, or whose saga says, to abort when its retries are over. */
  boolean aborts(Output<?> function) {
    return abortingSteps.contains(function);
  }

  /**
   * The JSON of a step of the type {@code Void}, in a version that is stored without an edition.
   */
  String placeholderOf(Output<?> step) {
    return placeholders.computeIfAbsent(
        step, key -> Nothing.outputFor(branches.get(key), branches.values()));
  }

  /** Whether an undo or a later function gets the output. */
  boolean isRead(Output<?> branch) {
    return readOutputs.contains(branch);
  }

  /** The databases in which a worker keeps the barrier of these functions. */
  Stream<Database> barrierDatabases() {
    return functions.values().stream()
        .filter(function -> !(function instanceof ExternalStep) && function.database != null)
        .map(function -> function.database);
  }

  private void addCalls(SagaFunction<?, ?> function, Map<String, Object> fields) {
    Map<String, Object> plain = Internals.get().encode(function.plain, codec, true);
    for (String field : FIXED_FIELDS) {
      if (!Objects.equals(fields.get(field), plain.get(field))) {
        throw mistake("`" + function.name + "` is a function, so `" + field + "` is no option");
      }
    }
    if (function.hasUndo() && Boolean.TRUE.equals(fields.get(Wire.Branch.NO_RETURN))) {
      throw mistake("the undo of `" + function.name + "` would never run: remove it");
    }
    String call = saga.callOf(saga.name(), saga.version(), function.name);
    Map<String, Object> body = bodyOf(function, fields);
    fields.put(Wire.Branch.RESOURCE, saga.resource);
    fields.put(Wire.Branch.DO, Map.of(Wire.CallObject.CALL, call, Wire.CallObject.BODY, body));
    if (function.hasUndo()) {
      fields.put(
          Wire.Branch.UNDO,
          Map.of(Wire.CallObject.CALL, call, Wire.CallObject.BODY, undoBodyOf(function, body)));
    }
    if (saga.runsInWorkers()) {
      addTimeouts(function, fields);
    } else if (!(function instanceof Delivery)) {
      Map<Object, Object> retry = new LinkedHashMap<>();
      retry.put(Wire.Retry.ATTEMPTS, STEP_ATTEMPTS);
      retry.put(Wire.Retry.WITHIN_MS, STEP_WITHIN_MS);
      retry.putAll((Map<?, ?>) fields.getOrDefault(Wire.Branch.RETRY, Map.of()));
      fields.put(Wire.Branch.RETRY, retry);
    }
  }

  /** The undo is the call of a function after the commit that needs the wait's output. */
  private void addUndo(Wait<?, ?> wait, Map<String, Object> fields) {
    String name = wait.name();
    if (!"wait".equals(fields.get(Wire.Branch.KIND))) {
      throw mistake("`" + name + "` is no wait: make it with Branch.waiting, or give it to add");
    } else if (wait.delivery == null) {
      return;
    }
    Map<String, Object> body = new LinkedHashMap<>(Map.of("input", "{{input}}"));
    body.put("outputs", Map.of(name, templateOf(name, false)));
    String call = saga.callOf(saga.name(), saga.version(), name);
    Object undo = Map.of(Wire.CallObject.CALL, call, Wire.CallObject.BODY, body);
    if (fields.put(Wire.Branch.RESOURCE, saga.resource) != null
        || fields.put(Wire.Branch.UNDO, undo) != null) {
      throw mistake(
          "the undo of `" + name + "` is a function, so a call or `resource` is no option");
    }
    if (!addTimeout(fields, Wire.Branch.UNDO_RETRY, wait.delivery.timeout)) {
      throw mistake("`" + name + "` has an undoTimeout, and `call` in its undoRetry: remove that");
    }
    readOutputs.add(wait);
    functions.put(name, wait.delivery);
  }

  private void checkUndoOfWait(Map<String, Object> fields) {
    if ("wait".equals(fields.get(Wire.Branch.KIND))
        && fields.containsKey(Wire.Branch.UNDO)
        && !fields.containsKey(Wire.Branch.ID)) {
      throw mistake(
          "the wait `%s` has an undo, which runs once for each id of a signal:"
                  .formatted(fields.get(Wire.Branch.NAME))
              + " give it an id, as in id(\"data.charge\")");
    }
  }

  private void addTimeouts(SagaFunction<?, ?> function, Map<String, Object> fields) {
    if (function.undoTimeout != null && !function.hasUndo()) {
      throw mistake("`" + function.name + "` has an undoTimeout, but no undo");
    }
    if (!addTimeout(fields, Wire.Branch.RETRY, function.timeout)
        || !addTimeout(fields, Wire.Branch.UNDO_RETRY, function.undoTimeout)) {
      throw mistake("`" + function.name + "` has a timeout, and `call` in its retry: remove that");
    }
    if (function.hasUndo()) {
      addTimeout(fields, Wire.Branch.UNDO_RETRY, function.timeout);
    }
  }

  /** Returns false, and changes nothing, if the schedule has a timeout already. */
  private static boolean addTimeout(Map<String, Object> fields, String schedule, Duration timeout) {
    if (timeout == null) {
      return true;
    }
    var retry =
        new LinkedHashMap<Object, Object>((Map<?, ?>) fields.getOrDefault(schedule, Map.of()));
    fields.put(schedule, retry);
    return retry.putIfAbsent(Wire.Retry.CALL_MS, timeout.toMillis()) == null;
  }

  /** In a worker, an external step has no barrier that would keep its output. */
  private Map<String, Object> undoBodyOf(SagaFunction<?, ?> step, Map<String, Object> doBody) {
    Map<String, Object> body = new LinkedHashMap<>(doBody);
    if (saga.runsInWorkers()
        && step instanceof ExternalStep
        && step.undoTakesOutput()
        && step.type != Void.class) {
      body.put("output", templateOf(step.name, true));
    }
    return body;
  }

  private String templateOf(String output, boolean mayBeMissing) {
    boolean hasDot = output.contains(".");
    // Stored definitions of the route have no `?` after a name with a dot, and must stay the same.
    String mark = mayBeMissing && (!hasDot || saga.runsInWorkers()) ? "?" : "";
    return "{{" + (hasDot ? "outputs[\"" + output + "\"]" : output) + mark + "}}";
  }

  private Map<String, Object> bodyOf(SagaFunction<?, ?> function, Map<String, Object> fields) {
    boolean isAfterAbort = "aborted".equals(fields.get(Wire.Branch.WHEN));
    Map<String, Object> body = new LinkedHashMap<>(Map.of("input", "{{input}}"));
    Map<String, Object> outputs = new LinkedHashMap<>();
    for (Output<?> need : function.needs) {
      if (!branches.containsKey(need)
          || "deliver".equals(branches.get(need).get(Wire.Branch.KIND))) {
        throw mistake("`" + function.name + "` needs an output that no earlier branch has");
      }
      outputs.put(nameOf(need), templateOf(nameOf(need), isAfterAbort));
      body.put("outputs", outputs);
    }
    if (fields.containsKey(Wire.Branch.FOR_EACH)) {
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

  /** The concurrency of each function that has one, by keys such as {@code order@1/mail}. */
  Map<String, Integer> stepLimits() {
    return functions.values().stream()
        .filter(function -> function.concurrency > 0)
        .collect(Collectors.toMap(SagaFunction::limitKey, function -> function.concurrency));
  }

  boolean hasFunctions() {
    return !functions.isEmpty();
  }

  /** Returns null if no function has this name. */
  SagaFunction<?, ?> function(String name) {
    return functions.get(name);
  }

  String nameOf(Output<?> branch) {
    return (String) branches.get(branch).get(Wire.Branch.NAME);
  }

  /** Returns the branch's {@code for_each}, or null. */
  String listExpressionOf(Output<?> branch) {
    // The undo of a wait has no branch of its own.
    return (String) branches.getOrDefault(branch, Map.of()).get(Wire.Branch.FOR_EACH);
  }

  Map<String, Object> toTree() {
    Map<String, Object> tree = new LinkedHashMap<>();
    tree.put(Wire.SagaDefinition.NAME, saga.name());
    tree.put(Wire.SagaDefinition.VERSION, (long) saga.version());
    tree.put(Wire.SagaDefinition.EDITION, Edition.YEAR);
    tree.putAll(saga.settings);
    if (!saga.labels.isEmpty()) {
      tree.put(Wire.SagaDefinition.LABELS, saga.labels);
    }
    Map<String, Object> defaults = new LinkedHashMap<>(saga.defaults);
    if (!stepOptions.isEmpty()) {
      defaults.put(Wire.Defaults.STEPS, stepOptions);
    }
    if (!defaults.isEmpty()) {
      tree.put(Wire.SagaDefinition.DEFAULTS, defaults);
    }
    tree.put(Wire.SagaDefinition.BRANCHES, new ArrayList<>(branches.values()));
    return tree;
  }
}
