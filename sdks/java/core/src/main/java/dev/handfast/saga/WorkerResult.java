package dev.handfast.saga;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Json;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.Outputs;
import dev.handfast.service.ErrorDescriber;
import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.Map;

/**
 * The result of a call, as a worker reports it.
 *
 * @param fields its JSON object
 */
record WorkerResult(Map<String, Object> fields) {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final int BODY_BYTES_MAX = 256 << 10;

  static WorkerResult done(String lease, byte[] output) {
    return new WorkerResult(
        Map.of(
            Wire.WorkerResult.LEASE,
            lease,
            Wire.WorkerResult.OUTCOME,
            "done",
            Wire.WorkerResult.BODY,
            textOf(output)));
  }

  static WorkerResult refused(String lease, byte[] body, boolean needsUndo) {
    return new WorkerResult(
        Map.of(
            Wire.WorkerResult.LEASE,
            lease,
            Wire.WorkerResult.OUTCOME,
            "refused",
            Wire.WorkerResult.BODY,
            textOf(body),
            Wire.WorkerResult.NEEDS_UNDO,
            needsUndo));
  }

  /** The reason is null unless the function was stopped. The describer may be null too. */
  static WorkerResult failed(
      String lease, Throwable thrown, StopReason reason, ErrorDescriber describer) {
    Object exception = ExceptionReport.of(thrown, reason, describer);
    return new WorkerResult(
        Map.of(
            Wire.WorkerResult.LEASE,
            lease,
            Wire.WorkerResult.OUTCOME,
            "failed",
            Wire.WorkerResult.EXCEPTION,
            exception));
  }

  static WorkerResult retryLater(String lease, String message, long afterMs) {
    return new WorkerResult(
        Map.of(
            Wire.WorkerResult.LEASE,
            lease,
            Wire.WorkerResult.OUTCOME,
            "failed",
            Wire.WorkerResult.EXCEPTION,
            ExceptionReport.ofRetryLater(message),
            Wire.WorkerResult.RETRY_AFTER_MS,
            afterMs));
  }

  static WorkerResult notStarted(String lease) {
    return new WorkerResult(
        Map.of(Wire.WorkerResult.LEASE, lease, Wire.WorkerResult.OUTCOME, "not_started"));
  }

  private static String textOf(byte[] body) {
    if (body.length > BODY_BYTES_MAX) {
      return Outputs.OMITTED;
    }
    return body.length == 0 ? "null" : new String(body, UTF_8);
  }

  String lease() {
    return (String) fields.get(Wire.WorkerResult.LEASE);
  }

  boolean isOmitted() {
    return Outputs.OMITTED.equals(fields.get(Wire.WorkerResult.BODY));
  }

  private boolean isRefusal() {
    return fields.get(Wire.WorkerResult.OUTCOME).equals("refused");
  }

  /** Tells the node that the step may have had its effect after its undo. */
  WorkerResult asLate(boolean isKnownLost) {
    if (isKnownLost && isRefusal()) {
      // In a refusal, `needs_undo` would not tell the node that the result is late.
      var refusal =
          new IllegalStateException(
              "it has refused too late: " + fields.get(Wire.WorkerResult.BODY));
      return failed(lease(), refusal, StopReason.LOST, null)
          .with(Wire.WorkerResult.NEEDS_UNDO, true);
    }
    return with(Wire.WorkerResult.NEEDS_UNDO, true);
  }

  /** Tells the node that the worker has stopped the function, which then uses no attempt. */
  WorkerResult givenBack() {
    return with(Wire.WorkerResult.GIVEN_BACK, true);
  }

  /** Null removes the name of the function. */
  WorkerResult withFunction(String name) {
    Map<String, Object> changed = new HashMap<>(fields);
    changed.compute(Wire.WorkerResult.FUNCTION, (field, earlier) -> name);
    return new WorkerResult(changed);
  }

  private WorkerResult with(String field, Object value) {
    Map<String, Object> changed = new HashMap<>(fields);
    changed.put(field, value);
    return new WorkerResult(changed);
  }

  int bytes() {
    return Json.write(fields).getBytes(UTF_8).length;
  }

  /** Returns what to report after the node has rejected this result, or null to give up. */
  WorkerResult afterRejection(int status, String why) {
    LOG.log(Level.ERROR, "the node has rejected the result of the lease " + lease() + ": " + why);
    if (!fields.containsKey(Wire.WorkerResult.BODY)) {
      return null;
    } else if (status == 413 && !isOmitted()) {
      return with(Wire.WorkerResult.BODY, Outputs.OMITTED);
    }
    var rejection = new IllegalStateException("the node has rejected the result: " + why);
    WorkerResult failure = failed(lease(), rejection, null, null);
    return !isRefusal() && fields.containsKey(Wire.WorkerResult.NEEDS_UNDO)
        ? failure.asLate(false)
        : failure;
  }
}
