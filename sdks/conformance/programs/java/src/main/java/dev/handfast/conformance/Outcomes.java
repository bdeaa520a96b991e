package dev.handfast.conformance;

import dev.handfast.AbortedException;
import dev.handfast.PausedException;
import dev.handfast.Result;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.JsonObject;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;

/** Outcomes as the suite reads them. */
final class Outcomes {
  private Outcomes() {}

  /** The outcome of a run, with the outputs of those of the branches that are steps. */
  static Map<String, Object> of(Supplier<Result> run, Supplier<List<JsonObject>> branches) {
    try {
      Result result = run.get();
      Map<String, Object> outputs = new HashMap<>();
      for (JsonObject branch : branches.get()) {
        if (branch.text("kind").equals("step")) {
          outputs.put(branch.text("name"), result.output(branch.text("name"), Object.class));
        }
      }
      return new HashMap<>(Map.of("outcome", "committed", "gid", result.gid(), "outputs", outputs));
    } catch (PausedException e) {
      return new HashMap<>(Map.of("outcome", "paused", "gid", e.gid(), "step", e.step()));
    } catch (UnknownOutcomeException e) {
      return new HashMap<>(Map.of("outcome", "unknown", "gid", e.gid()));
    } catch (AbortedException e) {
      Map<String, Object> fields =
          new HashMap<>(Map.of("outcome", "aborted", "gid", e.gid(), "code", e.code()));
      if (e.retryable()) {
        fields.put("retryable", true);
      }
      return fields;
    }
  }
}
