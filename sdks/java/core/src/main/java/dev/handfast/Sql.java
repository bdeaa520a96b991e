package dev.handfast;

import dev.handfast.internal.Wire;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** A statement that the node runs. It is immutable. */
public final class Sql {
  final String text;
  final List<Object> args;
  final Map<String, Object> options;

  private Sql(String text, List<Object> args, Map<String, Object> options) {
    this.text = Objects.requireNonNull(text);
    this.args = args;
    this.options = options;
  }

  /**
   * Returns a statement.
   *
   * @param text has the database's own placeholders: {@code $1} for PostgreSQL, and {@code ?} for
   *     MySQL
   * @param args strings, numbers, booleans, UUIDs, values of {@code java.time}, null, and lists of
   *     these; or a {@link Template} that is one whole value. A BigDecimal is sent as text.
   */
  public static Sql of(String text, Object... args) {
    return new Sql(text, Arrays.asList(args.clone()), Map.of());
  }

  /** The number of rows that it must change or return. */
  public Sql rows(long count) {
    return with(Wire.Statement.ROWS, count);
  }

  /** Includes its rows in {@link Result#rows}. */
  public Sql returns() {
    return with(Wire.Statement.RETURNS, true);
  }

  private Sql with(String option, Object value) {
    Map<String, Object> copy = new LinkedHashMap<>(options);
    copy.put(option, value);
    return new Sql(text, args, copy);
  }
}
