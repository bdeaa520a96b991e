package dev.handfast.saga;

import java.time.Instant;
import java.time.Year;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.DoubleStream;

/** Finds the defaults that a constructor or a field's initialiser makes anew for each reader. */
final class Defaults {
  private static final Pattern DATE = Pattern.compile("(\\d{4})-\\d\\d-\\d\\d");
  private static final long YEAR_SECONDS = 366 * 86_400;

  private Defaults() {}

  /**
   * Reads a tree.
   *
   * @throws IllegalArgumentException if another function could read it as another value
   */
  static <T> T readFixed(
      Object tree, Function<Object, T> read, UnaryOperator<Object> write, String name) {
    T value = read.apply(tree);
    String path = Difference.find(value, read.apply(tree), name);
    if (path == null) {
      path = addedTime(tree, writeOrNull(value, write), name);
    }
    if (path != null) {
      throw new IllegalArgumentException(
          "`%s` is made by a function, so each step and undo would get another value: send it"
              .formatted(path));
    }
    return value;
  }

  private static Object writeOrNull(Object value, UnaryOperator<Object> write) {
    try {
      return write.apply(value);
    } catch (IllegalArgumentException e) {
      // A type that is only read need not be writable.
      return null;
    }
  }

  /** Two readings of a clock can be equal, so such a default is known only by its value. */
  private static String addedTime(Object given, Object rewritten, String path) {
    String found = null;
    if (rewritten instanceof Map<?, ?> fields) {
      Map<?, ?> own = given instanceof Map<?, ?> map ? map : Map.of();
      for (Map.Entry<?, ?> field : fields.entrySet()) {
        // Under another name, the sender may have given the value itself.
        if (found == null && !own.containsValue(Objects.requireNonNullElse(field.getValue(), ""))) {
          found = addedTime(own.get(field.getKey()), field.getValue(), path + "." + field.getKey());
        }
      }
    } else if (rewritten instanceof List<?> items && given instanceof List<?> own) {
      for (int at = 0; found == null && at < Math.min(items.size(), own.size()); at++) {
        found = addedTime(own.get(at), items.get(at), path + "." + at);
      }
    } else if ((given == null || given.equals(0L)) && isNearNow(rewritten)) {
      return path;
    }
    return found;
  }

  private static boolean isNearNow(Object value) {
    if (value instanceof String text) {
      Matcher date = DATE.matcher(text);
      return date.lookingAt()
          && Math.abs(Long.parseLong(date.group(1)) - Year.now().getValue()) <= 1;
    }
    long now = Instant.now().getEpochSecond();
    return value instanceof Number number
        && DoubleStream.of(1, 1e3, 1e6, 1e9)
            .anyMatch(perSecond -> Math.abs(number.doubleValue() / perSecond - now) < YEAR_SECONDS);
  }
}
