package dev.handfast.saga;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Descriptions;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.RetryRequest;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.Responses;
import dev.handfast.service.ErrorDescriber;
import dev.handfast.service.Handler;
import dev.handfast.service.Service;
import dev.handfast.service.ServiceCall;
import java.io.ByteArrayInputStream;
import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;

/** A call that a worker has taken. It becomes the request that the route would get. */
final class WorkerCall {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  // The worker has asked the node for the call, so it needs no signature.
  private static final Service SERVICE = Service.unsigned().withBodyBytesMax(Integer.MAX_VALUE);

  final Cancellation cancellation = new Cancellation();

  private final JsonObject fields;
  private final Definition definition;
  private final SagaFunction<?, ?> function;
  private final long takenAtNanos = System.nanoTime();
  private volatile boolean isLost;
  private Throwable failure;

  /** The definitions are by labels such as {@code order@1}. */
  WorkerCall(JsonObject fields, Map<String, Definition> definitions) {
    this.fields = fields;
    this.definition = definitions.get(label());
    this.function =
        definition == null ? null : definition.function(fields.text(Wire.WorkerCall.STEP));
  }

  String lease() {
    return fields.text(Wire.WorkerCall.LEASE);
  }

  long timeoutMs() {
    return fields.number(Wire.WorkerCall.TIMEOUT_MS);
  }

  /** Returns null if the worker has none. */
  ErrorDescriber describer() {
    return definition == null ? null : definition.describer;
  }

  boolean isLost() {
    return isLost;
  }

  boolean isOverdue() {
    return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - takenAtNanos) >= timeoutMs();
  }

  /** The key of the step's limit against which this call counts, or null. */
  String limitKey() {
    return function == null || function.concurrency == 0 || isUndo() ? null : function.limitKey();
  }

  /** Whether it may have had an effect that no barrier guards, and that an undo must follow. */
  boolean hasBegunExternalStep() {
    return function instanceof ExternalStep && !isUndo() && cancellation.hasBegun();
  }

  /** Stops the function for a reason of the node. */
  void stop(String reason) {
    isLost |= reason.equals("lost");
    cancellation.stop(
        switch (reason) {
          case "lost" -> StopReason.LOST;
          case "timeout" -> StopReason.TIMEOUT;
          default -> StopReason.ABORTED;
        });
  }

  /** Runs the function on this thread. A failure is a result, too. */
  WorkerResult run() {
    cancellation.watchCurrentThread();
    Handler.Response response = SERVICE.withoutBarrier(this::respond).handle(toRequest());
    cancellation.unwatch();
    if (response.status() == 200) {
      WorkerResult done = WorkerResult.done(lease(), response.body());
      if (done.isOmitted()) {
        LOG.log(Level.WARNING, this + " is done, but its output is too long, or blanked");
      }
      return done;
    } else if (response.status() == 409) {
      // An earlier attempt may have had other types, and so its effect.
      boolean mayHaveRun = cancellation.hasBegun() || fields.number(Wire.WorkerCall.ATTEMPT) > 1;
      boolean needsUndo = function instanceof ExternalStep && !isUndo() && mayHaveRun;
      return WorkerResult.refused(lease(), response.body(), needsUndo);
    }
    String name = function == null ? null : isUndo() ? function.undoName : function.doName;
    Optional<RetryRequest> later = RetryRequest.in(failure);
    if (later.isPresent()) {
      LOG.log(Level.DEBUG, () -> this + " asks to be called later: " + later.get().message());
      String message =
          describer() == null
              ? later.get().message()
              : Descriptions.of(failure, describer()).orElse("");
      return WorkerResult.retryLater(lease(), message, later.get().afterMs()).withFunction(name);
    }
    Throwable thrown =
        failure != null ? failure : new IllegalStateException(new String(response.body(), UTF_8));
    StopReason reason = cancellation.reason().orElse(null);
    if (reason == null) {
      LOG.log(Level.ERROR, this + " has failed", thrown);
    } else {
      LOG.log(Level.WARNING, this + " was stopped, because " + reason.explanation, thrown);
    }
    WorkerResult failed =
        WorkerResult.failed(lease(), thrown, reason, describer()).withFunction(name);
    return reason == StopReason.SHUTDOWN ? failed.givenBack() : failed;
  }

  private Handler.Request toRequest() {
    Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
    if (fields.get(Wire.WorkerCall.HEADERS) instanceof Map<?, ?> given) {
      given.forEach((name, value) -> headers.put((String) name, String.valueOf(value)));
    }
    headers.put("Handfast-Transaction", fields.text(Wire.WorkerCall.GID));
    headers.put("Handfast-Branch", fields.text(Wire.WorkerCall.BRANCH));
    headers.put("Handfast-Call", fields.text(Wire.WorkerCall.VERB));
    headers.put("Handfast-Attempt", Long.toString(fields.number(Wire.WorkerCall.ATTEMPT)));
    var body = new ByteArrayInputStream(fields.text(Wire.WorkerCall.BODY).getBytes(UTF_8));
    return new Handler.Request("RUN", "/" + fields.text(Wire.WorkerCall.STEP), headers::get, body);
  }

  private Handler.Response respond(ServiceCall call) {
    try {
      if (function == null || (isUndo() && !function.hasUndo())) {
        throw new IllegalStateException("this worker lacks the function");
      }
      String key = fields.text(Wire.WorkerCall.KEY);
      if (key.isEmpty()) {
        throw new IllegalStateException(
            "the call has no `key`, because the node is too old for this SDK: upgrade the node");
      }
      return function.respond(definition, call, key, cancellation);
    } catch (Throwable e) {
      failure = e;
      return Responses.failed(500, "handler_failed", "The function has failed.");
    }
  }

  private boolean isUndo() {
    return fields.text(Wire.WorkerCall.VERB).equals("undo");
  }

  private String label() {
    return fields.text(Wire.WorkerCall.SAGA) + "@" + fields.number(Wire.WorkerCall.VERSION);
  }

  @Override
  public String toString() {
    return "attempt %d at the %s of `%s` in %s for %s"
        .formatted(
            fields.number(Wire.WorkerCall.ATTEMPT),
            fields.text(Wire.WorkerCall.VERB),
            fields.text(Wire.WorkerCall.STEP),
            label(),
            fields.text(Wire.WorkerCall.GID));
  }
}
