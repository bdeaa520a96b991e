package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/** Erases the data of finished runs, and adds up the results of the pages. */
final class Eraser {
  // The node overwrites its files before it responds.
  private static final Duration PAGE_TIME = Duration.ofSeconds(30);

  private final NodeCalls calls;
  private final String reason;
  private final Set<String> erased = new TreeSet<>();
  private final Map<String, String> unfinished = new HashMap<>();
  private final List<String> doubts = new ArrayList<>();

  Eraser(NodeCalls calls, String reason) {
    this.calls = calls;
    this.reason = reason;
  }

  Erasure eraseRun(String gid) {
    erasePage(Map.of(Wire.Erase.GID, gid, Wire.Erase.REASON, reason));
    return result();
  }

  Erasure eraseLabelled(Map<String, String> labels) {
    // An empty filter would select the runs of all customers.
    if (labels.isEmpty() || labels.values().stream().anyMatch(String::isEmpty)) {
      throw new IllegalArgumentException("an erasure needs a label, and a text for each");
    }
    List<String> pairs =
        labels.entrySet().stream().map(label -> label.getKey() + "=" + label.getValue()).toList();
    Map<String, Object> filter = new HashMap<>(Map.of(Wire.ListFilter.LABEL, pairs));
    while (true) {
      String next = erasePage(Map.of(Wire.Erase.FILTER, filter, Wire.Erase.REASON, reason));
      if (next.isEmpty()) {
        return result();
      }
      filter.put(Wire.ListFilter.AFTER, next);
    }
  }

  /** Returns the cursor of the next page, which is empty after the last one. */
  private String erasePage(Map<String, Object> body) {
    JsonObject page =
        NodeCalls.decode(calls.post(NodeCalls.TRANSACTIONS + ":erase", body, PAGE_TIME), "POST");
    erased.addAll(page.texts(Wire.BulkDone.TAKEN));
    erased.addAll(page.texts(Wire.BulkDone.ALREADY));
    JsonObject refused = page.object(Wire.BulkDone.REFUSED);
    if (refused != null) {
      refused.map().keySet().forEach(gid -> unfinished.put(gid, refused.text(gid)));
    }
    doubts.addAll(page.texts(Wire.BulkDone.UNKNOWN));
    doubts.addAll(page.texts(Wire.BulkDone.UNCHECKED));
    return page.text(Wire.BulkDone.NEXT);
  }

  private Erasure result() {
    if (!doubts.isEmpty()) {
      throw new UnknownOutcomeException(
          null, "data may be left (" + String.join("; ", doubts) + "): repeat the erasure");
    }
    return new Erasure(List.copyOf(erased), Map.copyOf(unfinished));
  }
}
