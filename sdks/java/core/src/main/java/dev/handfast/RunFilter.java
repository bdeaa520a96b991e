package dev.handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Wire;
import java.net.URLEncoder;
import java.time.Instant;
import java.util.Map;
import java.util.Objects;
import java.util.StringJoiner;
import org.jspecify.annotations.NullMarked;

/**
 * Selects the transactions that match all its conditions. It is immutable: each method returns a
 * copy.
 */
@NullMarked
public final class RunFilter extends Fields {
  private RunFilter(Map<String, Object> fields) {
    super(fields);
  }

  /** A filter that selects all transactions. */
  public static RunFilter create() {
    return new RunFilter(Map.of());
  }

  /** Runs of this saga: {@code order} for all versions, or {@code order@3} for one. */
  public RunFilter saga(String saga) {
    return new RunFilter(plus(Wire.ListFilter.SAGA, saga));
  }

  /**
   * The name of a state, or {@code open}, {@code in-doubt}, {@code queued}, {@code stuck} or {@code
   * retrying}.
   */
  public RunFilter state(String state) {
    return new RunFilter(plus(Wire.ListFilter.STATE, state));
  }

  /** The start of the gid. */
  public RunFilter prefix(String prefix) {
    return new RunFilter(plus(Wire.ListFilter.PREFIX, prefix));
  }

  /** Transactions with a branch at this resource. */
  public RunFilter resource(String resource) {
    return new RunFilter(plus(Wire.ListFilter.RESOURCE, resource));
  }

  /** Transactions whose last change was at this time or later. */
  public RunFilter since(Instant time) {
    return new RunFilter(plus(Wire.ListFilter.SINCE_MS, Math.max(0, time.toEpochMilli())));
  }

  /** Transactions whose last change was before this time. */
  public RunFilter until(Instant time) {
    return new RunFilter(plus(Wire.ListFilter.UNTIL_MS, Math.max(0, time.toEpochMilli())));
  }

  /** Transactions with exactly this label, beside those that the filter has already. */
  public RunFilter label(String name, String text) {
    return new RunFilter(plusLabel(name, Objects.requireNonNull(text, name)));
  }

  RunFilter after(String cursor) {
    return new RunFilter(plus(Wire.ListFilter.AFTER, cursor));
  }

  String path() {
    StringJoiner path = new StringJoiner("&", NodeCalls.TRANSACTIONS + "?", "");
    fields.forEach(
        (field, value) -> {
          if (value instanceof Map<?, ?> labels) {
            labels.forEach(
                (name, text) -> path.add(parameter(Wire.ListFilter.LABEL, name + "=" + text)));
          } else {
            path.add(parameter(field, value.toString()));
          }
        });
    return path.toString();
  }

  private static String parameter(String name, String value) {
    return name + "=" + URLEncoder.encode(value, UTF_8).replace("+", "%20");
  }
}
