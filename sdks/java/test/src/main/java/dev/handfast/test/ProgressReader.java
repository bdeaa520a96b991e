package dev.handfast.test;

import dev.handfast.Handfast;
import dev.handfast.ProblemException;
import dev.handfast.RunFilter;
import dev.handfast.RunSummary;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.util.ArrayList;
import java.util.List;
import java.util.OptionalLong;
import java.util.Set;
import java.util.function.LongSupplier;
import java.util.stream.LongStream;

/** Finds out whether a transaction has settled, and when it goes on by itself. */
final class ProgressReader {
  record Progress(boolean hasSettled, OptionalLong nextTimer) {
    static final Progress BUSY = new Progress(false, OptionalLong.empty());
    static final Progress BLOCKED = new Progress(true, OptionalLong.empty());

    /** The progress of two transactions together. */
    Progress and(Progress other) {
      if (equals(BUSY) || other.equals(BUSY)) {
        return BUSY;
      }
      OptionalLong first = LongStream.concat(nextTimer.stream(), other.nextTimer.stream()).min();
      return new Progress(hasSettled && other.hasSettled, first);
    }
  }

  private final Handfast client;
  private final LongSupplier nodeTimeMs;

  ProgressReader(Handfast client, LongSupplier nodeTimeMs) {
    this.client = client;
    this.nodeTimeMs = nodeTimeMs;
  }

  JsonObject read(String gid) {
    return Internals.get().send(client, "GET", "/v1/transactions/" + Transport.escape(gid), null);
  }

  Progress progressOf(JsonObject view) {
    JsonObject queued = view.object(Wire.Transaction.QUEUED);
    if (queued == null) {
      return new Progress(hasSettled(view), nextTimer(view));
    }
    Progress own = holdOrDelay(view, queued);
    String behind = queued.text(Wire.QueuedRun.BEHIND);
    if (own.hasSettled() || behind.isEmpty()) {
      return own;
    }
    Progress ahead = progressBehind(behind);
    return queued.get(Wire.QueuedRun.KEY) instanceof String key
        ? ahead.and(progressInSlots(view.text(Wire.Transaction.SAGA).split("@")[0], key))
        : ahead;
  }

  /** It is {@code BUSY} unless a queued run waits for an operator, or for the end of its delay. */
  private Progress holdOrDelay(JsonObject view, JsonObject queued) {
    if (queued.flag(Wire.QueuedRun.ON_HOLD) || view.flag(Wire.Transaction.STUCK)) {
      return Progress.BLOCKED;
    } else if (queued.get(Wire.QueuedRun.DELAYED_UNTIL_MS) instanceof Long end
        && end > nodeTimeMs.getAsLong()) {
      return new Progress(true, OptionalLong.of(end));
    }
    return Progress.BUSY;
  }

  private Progress progressBehind(String holder) {
    try {
      return progressOfHolder(read(holder));
    } catch (ProblemException e) {
      if (e.status() != 400 && e.status() != 404) {
        throw e;
      }
      // The holder is the owner of a lease.
      return Progress.BLOCKED;
    }
  }

  /** The node names only one run with a slot, and shows no key of a run that has begun. */
  private Progress progressInSlots(String saga, String key) {
    Progress all = Progress.BLOCKED;
    for (RunSummary run : client.listRuns(RunFilter.create().saga(saga).state("open"))) {
      if (run.queued().filter(queued -> !queued.key().orElse("").equals(key)).isPresent()) {
        continue;
      }
      JsonObject view = read(run.gid());
      JsonObject queued = view.object(Wire.Transaction.QUEUED);
      if (queued == null) {
        all = all.and(progressOfHolder(view));
      } else if (queued.text(Wire.QueuedRun.BEHIND).isEmpty()
          && !holdOrDelay(view, queued).hasSettled()) {
        // It is about to begin.
        return Progress.BUSY;
      }
    }
    return all;
  }

  private static Progress progressOfHolder(JsonObject view) {
    // The place of a run that has ended is about to be free.
    return hasEnded(view) ? Progress.BUSY : new Progress(hasSettled(view), nextTimer(view));
  }

  private static boolean hasEnded(JsonObject view) {
    return Set.of("committed", "aborted", "mixed").contains(view.text(Wire.Transaction.STATE));
  }

  /** When the transaction goes on by itself. It is empty while a call runs. */
  private static OptionalLong nextTimer(JsonObject view) {
    List<Long> times = new ArrayList<>();
    for (JsonObject branch : view.objects(Wire.Transaction.BRANCHES)) {
      if (branch.object(Wire.BranchView.WAITING) != null) {
        times.add(branch.object(Wire.BranchView.WAITING).number(Wire.Waiting.UNTIL_MS));
      } else if (branch.get(Wire.BranchView.NEXT_ATTEMPT_AT_MS) != null) {
        times.add(branch.number(Wire.BranchView.NEXT_ATTEMPT_AT_MS));
      } else if (branch.text(Wire.BranchView.STATE).equals("working")) {
        return OptionalLong.empty();
      }
    }
    // A stuck call is retried for ever.
    return times.stream()
        .filter(time -> time > 0 && !view.flag(Wire.Transaction.STUCK))
        .mapToLong(t -> t)
        .min();
  }

  private static boolean hasSettled(JsonObject view) {
    List<String> waiting =
        view.objects(Wire.Transaction.WAITING).stream()
            .map(it -> it.text(Wire.Waiting.BRANCH))
            .toList();
    boolean isBusy =
        view.objects(Wire.Transaction.BRANCHES).stream()
            .anyMatch(
                it ->
                    it.text(Wire.BranchView.STATE).equals("working")
                        && !waiting.contains(it.text(Wire.BranchView.NAME)));
    return hasEnded(view) || view.flag(Wire.Transaction.STUCK) || (!waiting.isEmpty() && !isBusy);
  }
}
