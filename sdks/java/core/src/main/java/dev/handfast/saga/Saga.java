package dev.handfast.saga;

import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.OnExhausted;
import dev.handfast.ProblemException;
import dev.handfast.ReleaseLocks;
import dev.handfast.Result;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.Transaction;
import dev.handfast.WithCommit;
import dev.handfast.internal.Edition;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Wire;
import dev.handfast.internal.guesses.DroppedResult;
import dev.handfast.service.Database;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * One version of a saga whose steps are functions. Declare it in one thread, and serve it with a
 * {@link Worker}, or with a {@link SagaHandler} if it has a resource; from then on it cannot
 * change, and any thread may start runs.
 *
 * <p>A function throws {@link dev.handfast.service.Refused} to abort the run. After any other
 * exception it is called again.
 *
 * @param <I> the type of its input
 */
public final class Saga<I> {
  /** The path below which functions are served by default. */
  public static final String DEFAULT_PREFIX = "/handfast/sagas";

  private static final String DEFAULT_WORKERS = "workers";
  private static final Pattern NAME = Pattern.compile("(?!\\.\\.?$)[\\w.-]{1,64}");
  private static final Pattern PREFIX = Pattern.compile("(/\\.*[\\w~-][\\w.~-]*)+");

  final Class<I> inputType;
  final List<Output<?>> branches = new ArrayList<>();
  final Map<String, Object> settings = new LinkedHashMap<>();
  final Map<String, Object> defaults = new LinkedHashMap<>();
  final Map<String, String> labels = new LinkedHashMap<>();

  String prefix = DEFAULT_PREFIX;
  String resource;

  private final String name;
  private final int version;
  private final boolean runsInWorkers;
  private volatile boolean isServed;

  /** The resource is null for workers. */
  private Saga(String name, int version, String resource, Class<I> inputType) {
    this.name = checkName(name);
    this.version = version;
    this.runsInWorkers = resource == null;
    this.resource = runsInWorkers ? DEFAULT_WORKERS : resource;
    this.inputType = inputType;
  }

  /**
   * Begins the declaration of a saga whose functions run in a {@link Worker}.
   *
   * @param version counts from 1. Raise it when you change the branches, their needs or their types
   * @param input a record, from which a schema is derived; a class of Kotlin; or {@code Map}
   */
  public static <I> Saga<I> of(String name, int version, Class<I> input) {
    return declare(name, version, null, input);
  }

  /**
   * As {@link #of(String, int, Class)}, but the node calls the functions at a {@link SagaHandler}.
   *
   * @param resource the name under which the node knows this service
   */
  public static <I> Saga<I> of(String name, int version, String resource, Class<I> input) {
    return declare(name, version, Objects.requireNonNull(resource, "resource"), input);
  }

  private static <I> Saga<I> declare(String name, int version, String resource, Class<I> input) {
    if (version < 1) {
      throw new IllegalArgumentException("the version of a saga counts from 1");
    }
    if (!input.isRecord() && input != Map.class && !new InputType(input).isKotlinClass()) {
      throw new IllegalArgumentException(
          "the input of a saga is a record or a Map, or from Kotlin");
    }
    Saga<I> saga = new Saga<>(name, version, resource, input);
    return input.isRecord() ? saga.set(Wire.SagaDefinition.INPUT, InputSchema.of(input)) : saga;
  }

  /**
   * Stores a definition that is not in code, which needs the role {@code operate}. It is safe to
   * repeat. {@link Handfast#runSaga} runs it.
   *
   * @throws ProblemException with {@code saga_version_taken} if the version has other content
   */
  public static void apply(Handfast client, String json) {
    JsonObject definition = JsonObject.parse(json);
    if (definition == null) {
      throw new IllegalArgumentException("the definition is no JSON object");
    }
    String path = "/v1/sagas/" + checkName(definition.text(Wire.SagaDefinition.NAME));
    NodeRequest request =
        NodeRequest.of("PUT", path, definition.map()).headers(Registration.NODE_KEYS);
    Internals.get().decode(Internals.get().transport(client).sendOrFailFast(request), "PUT");
  }

  private static String checkName(String name) {
    if (!NAME.matcher(name).matches()) {
      throw new IllegalArgumentException(
          "the name `" + name + "` must be 1 to 64 letters, digits and . _ -");
    }
    return name;
  }

  public String name() {
    return name;
  }

  public int version() {
    return version;
  }

  /** Whether it was declared without a resource. */
  public boolean runsInWorkers() {
    return runsInWorkers;
  }

  /** Names another resource of workers than {@code workers}, such as that of a team. */
  public Saga<I> workers(String resource) {
    checkNotServed();
    requireWorkers("`workers`", "remove one of the two");
    this.resource = checkName(resource);
    return this;
  }

  void requireWorkers(String feature, String cure) {
    if (!runsInWorkers) {
      throw new IllegalArgumentException(
          "saga %s has the resource `%s`, and %s is only for a saga without one: %s"
              .formatted(this, resource, feature, cure));
    }
  }

  /** Replaces {@link #DEFAULT_PREFIX}. */
  public Saga<I> prefix(String path) {
    checkNotServed();
    if (runsInWorkers) {
      throw new IllegalArgumentException("saga " + this + " runs in workers, so it has no prefix");
    }
    if (!PREFIX.matcher(path).matches()) {
      throw new IllegalArgumentException("the prefix must be a path such as " + DEFAULT_PREFIX);
    }
    prefix = path;
    return this;
  }

  /** Accepts only 2027, and has no effect. */
  public Saga<I> edition(int year) {
    Edition.check(year);
    return this;
  }

  public Saga<I> description(String text) {
    return set(Wire.SagaDefinition.DESCRIPTION, text);
  }

  /** Replaces the JSON Schema that is derived from the input's type. */
  public Saga<I> inputSchema(String json) {
    return set(Wire.SagaDefinition.INPUT, Json.parse(json));
  }

  /** The time in which a run must be decided; otherwise it aborts. */
  public Saga<I> deadline(Duration time) {
    return set(Wire.SagaDefinition.DEADLINE_MS, time.toMillis());
  }

  /** The time for the votes of branches that prepare. */
  public Saga<I> timeout(Duration time) {
    return set(Wire.SagaDefinition.TIMEOUT_MS, time.toMillis());
  }

  /** The locks that a run holds, such as {@code Template.of("trip/{{input.trip}}")}. */
  public Saga<I> locks(CharSequence... names) {
    return set(
        Wire.SagaDefinition.LOCKS,
        Stream.of(names).map(lock -> sourceOf(lock, "a lock's name")).toList());
  }

  static String sourceOf(CharSequence text, String place) {
    if (!(text instanceof Template) && text.toString().contains("{{")) {
      throw new IllegalArgumentException("only a Template can have braces in " + place);
    }
    return text.toString();
  }

  /**
   * Lets only so many runs of each key go on at once, and queues the others in their order.
   *
   * @param key such as {@code Template.of("{{input.tenant}}")}
   * @param concurrency 1 to 10,000
   */
  public Saga<I> queue(CharSequence key, int concurrency) {
    Map<String, Object> queue = new LinkedHashMap<>(QueueOptions.key(key));
    queue.putAll(QueueOptions.limit(concurrency));
    return set(Wire.SagaDefinition.QUEUE, queue);
  }

  /** As {@link #queue(CharSequence, int)}, with one limit for all runs of the saga. */
  public Saga<I> queue(int concurrency) {
    return set(Wire.SagaDefinition.QUEUE, QueueOptions.limit(concurrency));
  }

  /** Sets no limit, but makes workers serve the keys in turn. */
  public Saga<I> queue(CharSequence key) {
    return set(Wire.SagaDefinition.QUEUE, QueueOptions.key(key));
  }

  /**
   * Gives each run a label. A {@link Template} can read {@code input} and {@code gid}, and any
   * other text stays as it is.
   */
  public Saga<I> label(String name, CharSequence text) {
    checkNotServed();
    labels.put(Objects.requireNonNull(name, "name"), Template.of("").plus(text).toString());
    return this;
  }

  public Saga<I> lockWait(Duration time) {
    return set(Wire.SagaDefinition.LOCK_WAIT_MS, time.toMillis());
  }

  /** {@code serializable} isolates the branches that prepare, but no function. */
  public Saga<I> isolation(String level) {
    return set(Wire.SagaDefinition.ISOLATION, level);
  }

  /** What follows when a step has used up its retries, unless the step says otherwise. */
  public Saga<I> onExhausted(OnExhausted choice) {
    return setDefault(Wire.Defaults.ON_EXHAUSTED, choice);
  }

  /** Whether a committed run keeps its {@link #locks} while its deliveries are retried. */
  public Saga<I> releaseLocks(ReleaseLocks choice) {
    return setDefault(Wire.Defaults.RELEASE_LOCKS, choice);
  }

  private Saga<I> setDefault(String field, Enum<?> choice) {
    checkNotServed();
    defaults.put(field, choice.name().toLowerCase(Locale.ROOT));
    return this;
  }

  private Saga<I> set(String field, Object value) {
    checkNotServed();
    settings.put(field, Objects.requireNonNull(value, field));
    return this;
  }

  /** Appends a step that changes the database and nothing else, and has an output. */
  public <O> TransactionStep<I, O> transaction(
      String name, Class<O> output, Database database, TransactionStep.Action<I, O> action) {
    Objects.requireNonNull(database, "database");
    return append(new TransactionStep<>(this, checkName(name), output, database, action));
  }

  /** Appends a step that changes the database and nothing else. */
  public TransactionStep<I, Void> transaction(
      String name, Database database, Delivery.Action<I> action) {
    DroppedResult.check(action, name);
    return transaction(
        name,
        Void.class,
        database,
        (connection, call) -> {
          action.run(connection, call);
          return null;
        });
  }

  /**
   * Appends a step with any other effect. The database only keeps its row of the barrier, and a
   * worker does not use it.
   *
   * @param output {@code Void.class} if the action returns null
   */
  public <O> ExternalStep<I, O> external(
      String name, Class<O> output, Database database, ExternalStep.Action<I, O> action) {
    Objects.requireNonNull(database, "database");
    return append(new ExternalStep<>(this, checkName(name), output, database, action));
  }

  /** Appends a step with any effect, such as a charge, that has an output. It needs workers. */
  public <O> ExternalStep<I, O> external(
      String name, Class<O> output, ExternalStep.Action<I, O> action) {
    return append(new ExternalStep<>(this, checkName(name), output, null, action));
  }

  /** Appends a step with any effect, and no output. It needs workers. */
  public ExternalStep<I, Void> external(String name, Effect<I> action) {
    DroppedResult.check(action, name);
    return external(
        name,
        Void.class,
        call -> {
          action.run(call);
          return null;
        });
  }

  /** Appends a function that runs after the commit. */
  public Delivery<I> afterCommit(String name, Database database, Delivery.Action<I> action) {
    return append(Delivery.inDatabase(this, delivery(name), database, action));
  }

  /** Appends a function that runs at least once after the commit. It needs workers. */
  public Delivery<I> afterCommit(String name, Effect<I> action) {
    return append(Delivery.withoutDatabase(this, delivery(name), action));
  }

  /** Appends a function that runs after an abort and its undos. */
  public Delivery<I> afterAbort(String name, Database database, Delivery.Action<I> action) {
    return append(Delivery.inDatabase(this, delivery(name).when("aborted"), database, action));
  }

  /** Appends a function that runs at least once after an abort and its undos. It needs workers. */
  public Delivery<I> afterAbort(String name, Effect<I> action) {
    return append(Delivery.withoutDatabase(this, delivery(name).when("aborted"), action));
  }

  private Branch delivery(String name) {
    return Branch.delivery(checkName(name), resource);
  }

  /** Appends a branch that is no function, such as a wait, or a call to another service. */
  public Saga<I> add(Branch branch) {
    add(branch, Void.class);
    return this;
  }

  /** As {@link #add(Branch)}, for a branch whose output a function needs. */
  public <O> Output<O> add(Branch branch, Class<O> output) {
    return append(new Output.OfBranch<>(Objects.requireNonNull(branch, "branch"), output));
  }

  /** Appends a {@link Branch#waiting} that can get a function as its undo. */
  public <O> Wait<I, O> addWait(Branch wait, Class<O> signal) {
    return append(new Wait<>(this, wait, signal));
  }

  private <B extends Output<?>> B append(B branch) {
    checkNotServed();
    branches.add(branch);
    return branch;
  }

  /** A later change would be missing at the node. */
  void checkNotServed() {
    if (isServed) {
      throw new IllegalStateException("saga " + this + " is served, and cannot change any more");
    }
  }

  /** Tells the node that only the SDK's marked responses are results of the functions. */
  Map<String, String> markedRoute() {
    return runsInWorkers ? Map.of() : Map.of(Internals.MARKED_ROUTE, prefix);
  }

  /** The call of a function of any saga that is served as this one is. */
  String callOf(String saga, long version, String step) {
    return (runsInWorkers ? "RUN " : "POST " + prefix) + "/" + saga + "/" + version + "/" + step;
  }

  Definition serve(JsonCodec codec) {
    Definition definition = new Definition(this, codec);
    isServed = true;
    return definition;
  }

  /** Returns the JSON that the node stores, and that {@code handfast saga test} reads. */
  public String definition() {
    return definition(JsonCodec.detect());
  }

  /** As {@link #definition()}, with the service's own codec for the bodies of ordinary branches. */
  public String definition(JsonCodec codec) {
    return Json.write(new Definition(this, codec).toTree());
  }

  /**
   * Runs this version, and waits as {@link Handfast#runSaga} does. A repeated gid gets the run that
   * exists, whatever its version.
   */
  public Result run(Handfast client, String gid, I input) {
    return run(client, gid, input, Map.of());
  }

  /** As {@link #run(Handfast, String, Object)}, with labels as in {@link SagaRun#label}. */
  public Result run(Handfast client, String gid, I input, Map<String, String> labels) {
    return run(client, gid, input, labels, Duration.ZERO);
  }

  /** As {@link #run(Handfast, String, Object, Map)}, with a {@link SagaRun#delay}. */
  public Result run(
      Handfast client, String gid, I input, Map<String, String> labels, Duration delay) {
    return new SagaStart<>(this, gid, input, labels, delay).send(client, client::runSaga);
  }

  /** As {@link #run}, but returns the gid as soon as the node has the run. */
  public String start(Handfast client, String gid, I input) {
    return start(client, gid, input, Map.of());
  }

  /** As {@link #start(Handfast, String, Object)}, with labels as in {@link SagaRun#label}. */
  public String start(Handfast client, String gid, I input, Map<String, String> labels) {
    return start(client, gid, input, labels, Duration.ZERO);
  }

  /** As {@link #start(Handfast, String, Object, Map)}, with a {@link SagaRun#delay}. */
  public String start(
      Handfast client, String gid, I input, Map<String, String> labels, Duration delay) {
    return new SagaStart<>(this, gid, input, labels, delay).send(client, client::startSaga);
  }

  /** Starts this version if and only if the transaction commits. */
  public void start(Transaction tx, String gid, I input) {
    start(tx, gid, input, Map.of());
  }

  /** As {@link #start(Transaction, String, Object)}, with labels as in {@link SagaRun#label}. */
  public void start(Transaction tx, String gid, I input, Map<String, String> labels) {
    Internals.get().startSaga(tx, new SagaStart<>(this, gid, input, labels, Duration.ZERO)::toRun);
  }

  /** Starts this version as {@link WithCommit#startSaga} does. For a null gid, it makes one. */
  public Run start(WithCommit withCommit, @Nullable String gid, I input) {
    return start(withCommit, gid, input, Map.of());
  }

  /** As {@link #start(WithCommit, String, Object)}, with labels as in {@link SagaRun#label}. */
  public Run start(
      WithCommit withCommit, @Nullable String gid, I input, Map<String, String> labels) {
    return start(withCommit, gid, input, labels, Duration.ZERO);
  }

  /** As {@link #start(WithCommit, String, Object, Map)}, with a {@link SagaRun#delay}. */
  public Run start(
      WithCommit withCommit,
      @Nullable String gid,
      I input,
      Map<String, String> labels,
      Duration delay) {
    return new SagaStart<>(this, gid, input, labels, delay).insert(withCommit);
  }

  /** As {@link #start}, but returns the run, to wait for without a limit, signal or cancel. */
  public Run submit(Handfast client, String gid, I input) {
    return submit(client, gid, input, Map.of());
  }

  /** As {@link #submit(Handfast, String, Object)}, with labels as in {@link SagaRun#label}. */
  public Run submit(Handfast client, String gid, I input, Map<String, String> labels) {
    return submit(client, gid, input, labels, Duration.ZERO);
  }

  /** As {@link #submit(Handfast, String, Object, Map)}, with a {@link SagaRun#delay}. */
  public Run submit(
      Handfast client, String gid, I input, Map<String, String> labels, Duration delay) {
    return Run.of(client, start(client, gid, input, labels, delay));
  }

  /** Returns name and version, as in {@code order@1}. */
  @Override
  public String toString() {
    return name + "@" + version;
  }
}
