package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import org.jspecify.annotations.NullMarked;

/** A transaction in a list. */
@NullMarked
public final class RunSummary {
  private final JsonObject line;

  RunSummary(JsonObject line) {
    this.line = line;
  }

  /** The name of the transaction. */
  public String gid() {
    return line.text(Wire.TransactionLine.GID);
  }

  /** What it waits for, or how it has ended, such as {@code committed}. */
  public String state() {
    return line.text(Wire.TransactionLine.STATE);
  }

  /** Its saga with the version, such as {@code order@3}. */
  public Optional<String> saga() {
    return nonEmpty(line.text(Wire.TransactionLine.SAGA));
  }

  /** The texts of its labels, by name. */
  public Map<String, String> labels() {
    JsonObject labels = line.object(Wire.TransactionLine.LABELS);
    if (labels == null) {
      return Map.of();
    }
    return labels.map().keySet().stream()
        .collect(Collectors.toUnmodifiableMap(name -> name, labels::text));
  }

  /** The time of its last change. */
  public Instant changedAt() {
    return Instant.ofEpochMilli(line.number(Wire.TransactionLine.CHANGED_AT_MS));
  }

  /** Whether it needs an operator. */
  public boolean stuck() {
    return line.flag(Wire.TransactionLine.STUCK);
  }

  /** Whether an operator has begun a next try. */
  public boolean restarted() {
    return line.flag(Wire.TransactionLine.RESTARTED);
  }

  /** Up to four branches that an open run is at, the failing ones first. */
  public List<Step> steps() {
    return line.objects(Wire.TransactionLine.STEPS).stream().map(Step::new).toList();
  }

  /** It is empty unless the run waits for its turn. Its state is {@code running} then. */
  public Optional<Queued> queued() {
    return Optional.ofNullable(line.object(Wire.TransactionLine.QUEUED)).map(Queued::new);
  }

  @Override
  public String toString() {
    return "transaction " + gid() + " (" + state() + ")";
  }

  private static Optional<String> nonEmpty(String text) {
    return text.isEmpty() ? Optional.empty() : Optional.of(text);
  }

  /** Why a run has not begun. It has called nothing, and holds no lock. */
  public static final class Queued {
    private final JsonObject queued;

    private Queued(JsonObject queued) {
      this.queued = queued;
    }

    /** When it was started. */
    public Instant since() {
      return Instant.ofEpochMilli(queued.number(Wire.QueuedRun.SINCE_MS));
    }

    /** The locks for which it waits. */
    public List<String> locks() {
      return queued.texts(Wire.QueuedRun.LOCKS);
    }

    /** Its key, if its saga has a queue. It is the empty text if that queue has no key. */
    public Optional<String> key() {
      return Optional.ofNullable((String) queued.get(Wire.QueuedRun.KEY));
    }

    /** When its delay ends, if it has one. */
    public Optional<Instant> delayedUntil() {
      return queued.get(Wire.QueuedRun.DELAYED_UNTIL_MS) instanceof Long time
          ? Optional.of(Instant.ofEpochMilli(time))
          : Optional.empty();
    }
  }

  /** A branch that is being called, waits, or is stuck. */
  public static final class Step {
    private final JsonObject step;

    private Step(JsonObject step) {
      this.step = step;
    }

    /** The name of the branch. */
    public String branch() {
      return step.text(Wire.CurrentStep.BRANCH);
    }

    /** The call that is due, such as {@code do} or {@code undo}, or else {@code wait}. */
    public String verb() {
      return step.text(Wire.CurrentStep.VERB);
    }

    /** It is empty unless that call is failing. */
    public Optional<Failure> failure() {
      return Optional.ofNullable(step.object(Wire.CurrentStep.FAILURE)).map(Failure::new);
    }
  }

  /** The last failure of a call. */
  public static final class Failure {
    private final JsonObject failure;

    private Failure(JsonObject failure) {
      this.failure = failure;
    }

    /** How often the call has failed. */
    public long failedAttempts() {
      return failure.number(Wire.StepFailure.FAILED_ATTEMPTS);
    }

    /** When it has last failed. */
    public Instant at() {
      return Instant.ofEpochMilli(failure.number(Wire.StepFailure.AT_MS));
    }

    /** Describes the failure, for people. */
    public String message() {
      return failure.text(Wire.StepFailure.MESSAGE);
    }

    /** The worker that ran the function. */
    public Optional<String> worker() {
      return nonEmpty(failure.text(Wire.StepFailure.WORKER));
    }

    /** The name of the function, if it has one. */
    public Optional<String> function() {
      return nonEmpty(failure.text(Wire.StepFailure.FUNCTION));
    }
  }
}
