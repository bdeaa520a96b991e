package dev.handfast.saga;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.Branch;
import dev.handfast.JsonCodec;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.internal.RetryRequest;
import dev.handfast.internal.Timings;
import dev.handfast.internal.barrier.Barrier;
import dev.handfast.internal.barrier.Outputs;
import dev.handfast.internal.barrier.Settled;
import dev.handfast.internal.barrier.Settled.Verdict;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.ServiceCall;
import java.sql.Connection;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/** What steps and deliveries of a saga have in common. */
abstract sealed class SagaFunction<I, O> extends Output<O>
    permits TransactionStep, ExternalStep, Delivery {
  private static final Duration TIMEOUT_MAX = Duration.ofDays(1);

  final Saga<I> saga;
  final String name;
  final List<Output<?>> needs = new ArrayList<>();

  /** The branch without the application's options. */
  final Branch plain;

  /** Null for a function in a worker that needs none. */
  final Database database;

  // Null leaves the default to the node.
  Duration timeout;
  Duration undoTimeout;

  /** The limit of its dos in a worker, or 0. */
  int concurrency;

  /** The name that is reported with a failure of its undo, or null. */
  String undoName;

  /** The same for its do. Only the undo of a wait has one, since the node calls it as a do. */
  String doName;

  private int isolation = Connection.TRANSACTION_NONE;
  private Branch branch;

  SagaFunction(Saga<I> saga, String name, Branch plain, Class<O> type, Database database) {
    super(Objects.requireNonNull(type, "type"));
    this.saga = saga;
    this.name = name;
    this.plain = plain;
    this.branch = plain;
    this.database = database;
    if (database == null) {
      saga.requireWorkers("a function without a database", "give `" + name + "` a Database");
    }
  }

  @Override
  public final String name() {
    return name;
  }

  abstract boolean hasUndo();

  boolean undoTakesOutput() {
    return hasUndo();
  }

  /** Answers a do or undo. The arguments are read behind the barrier, which records a refusal. */
  abstract Settled answer(ServiceCall call, Barrier barrier, Supplier<SagaCall<I>> arguments)
      throws Exception;

  /** Runs a call, on the route or in a worker, and throws if the function fails. */
  final Handler.Response respond(
      Definition definition, ServiceCall call, String key, Cancellation cancellation)
      throws Exception {
    var barrier =
        new Barrier(database == null ? null : database.dataSource(), definition.codec(), isolation);
    long began = System.nanoTime();
    String outcome = "failed";
    try {
      Settled result =
          answer(call, barrier, () -> new SagaCall<>(definition, this, call, key, cancellation));
      Handler.Response response = result.toResponse();
      outcome =
          response.status() == 200
              ? "done"
              : result.verdict() == Verdict.REFUSED ? "refused" : "failed";
      return response;
    } catch (Exception e) {
      outcome = RetryRequest.in(e).isPresent() ? "retry_later" : "failed";
      throw e;
    } finally {
      definition.timings.record(
          Timings.Kind.STEP,
          began,
          "saga",
          saga.name(),
          "step",
          name,
          "verb",
          call.kind(),
          "outcome",
          outcome);
    }
  }

  /** Answers a call in a worker that has no barrier. */
  static Settled answerDirectly(Barrier barrier, Callable<Settled> function) throws Exception {
    try {
      return function.call();
    } catch (RuntimeException e) {
      return barrier.refusalIn(e);
    }
  }

  final Duration checkTimeout(Duration time) {
    saga.checkNotServed();
    saga.requireWorkers(
        "a timeout", "the route cannot stop `" + name + "`, and Retry.call limits the node's wait");
    if (time.compareTo(TIMEOUT_MAX) > 0 || time.toMillis() < 1) {
      throw new IllegalArgumentException("the timeout of `" + name + "` must be 1 ms to 1 day");
    }
    return time;
  }

  final void setConcurrency(int calls) {
    saga.checkNotServed();
    saga.requireWorkers("`concurrency`", "remove it from `" + name + "`");
    if (calls < 1 || calls > WorkerRequests.LEASES_MAX) {
      throw new IllegalArgumentException(
          "the concurrency of `" + name + "` must be 1 to " + WorkerRequests.LEASES_MAX);
    }
    concurrency = calls;
  }

  final void setIsolation(int level) {
    saga.checkNotServed();
    if (database == null) {
      throw new IllegalArgumentException(
          "`" + name + "` runs in no transaction: give it a Database, or remove its isolation");
    } else if (level != Connection.TRANSACTION_READ_COMMITTED
        && level != Connection.TRANSACTION_REPEATABLE_READ
        && level != Connection.TRANSACTION_SERIALIZABLE) {
      throw new IllegalArgumentException(
          "the isolation of `"
              + name
              + "` must be Connection.TRANSACTION_READ_COMMITTED,"
              + " TRANSACTION_REPEATABLE_READ or TRANSACTION_SERIALIZABLE");
    }
    isolation = level;
  }

  /** Its key in a poll's {@code take_by_step}. */
  final String limitKey() {
    return saga + "/" + name;
  }

  /** A second undo would replace the first, which would never run. */
  final void checkHasNoUndo() {
    saga.checkNotServed();
    if (hasUndo()) {
      throw new IllegalArgumentException("`" + name + "` has an undo already: do both in one");
    }
  }

  final void addNeeds(Output<?>[] outputs) {
    saga.checkNotServed();
    needs.addAll(List.of(outputs));
  }

  final void addOptions(UnaryOperator<Branch> options) {
    saga.checkNotServed();
    branch = Objects.requireNonNull(options.apply(branch), "the options");
  }

  @Override
  final Map<String, Object> fields(JsonCodec codec) {
    return Internals.get().encode(branch, codec, true);
  }

  static Settled doneWithoutOutput() {
    return new Settled(Verdict.DONE, "null".getBytes(UTF_8));
  }

  final Settled done(O output, SagaCall<I> call) {
    Definition definition = call.definition;
    if (type == Void.class) {
      // The conditions of a version with plain keys may rely on the placeholder.
      return call.hasPlainKey()
          ? new Settled(Verdict.DONE, definition.placeholderOf(this).getBytes(UTF_8))
          : doneWithoutOutput();
    }
    ReturnedWork.check(output, name);
    EncodedOutput encoded = EncodedOutput.of(output, this, definition);
    if (encoded.loss() != null) {
      if (!encoded.isReadable() || definition.isRead(this)) {
        ReturnedWork.checkParts(output, name);
      }
      String message =
          "the output " + encoded.loss() + ": if it is needed, return an id or a plain record";
      definition.warnOnce(name, message);
      if (!encoded.isReadable() && this instanceof TransactionStep && hasUndo()) {
        // The step can still roll back, and after its commit its undo could never run.
        throw call.misfit("bad_output", message);
      }
    }
    return new Settled(Verdict.DONE, encoded.json().getBytes(UTF_8));
  }

  /** Reads the step's own output for its undo. */
  final O outputIn(byte[] begunAnswer, SagaCall<I> call) {
    if (begunAnswer == null || type == Void.class) {
      return null;
    }
    String json = new String(begunAnswer, UTF_8);
    return call.read(
        name,
        () -> {
          Object tree = Json.parse(json);
          if (Outputs.isOmitted(tree)) {
            // The undo would take null to mean that the step may have had no effect.
            throw new IllegalArgumentException(Outputs.WHY_OMITTED);
          }
          var values = new CodecValues(call.definition.codec());
          return Outputs.isNothing(tree) ? null : values.read(json, type);
        });
  }
}
