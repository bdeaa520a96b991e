package dev.handfast.saga;

import java.math.BigDecimal;
import java.time.Instant;
import java.time.Year;
import java.util.HashMap;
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
  // After so many years, weekdays and leap days repeat.
  private static final int CALENDAR_YEARS = 28;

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
      Object rewritten = writeOrNull(value, write);
      if (addedTime(tree, rewritten, null, name) != null) {
        path = addedTime(tree, rewritten, rewrittenYearsLater(tree, read, write), name);
      }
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

  private static Object rewrittenYearsLater(
      Object tree, Function<Object, ?> read, UnaryOperator<Object> write) {
    try {
      return write.apply(read.apply(yearsLater(tree)));
    } catch (RuntimeException e) {
      // The type refuses such times, so the origin of its defaults stays unknown.
      return null;
    }
  }

  private static Object yearsLater(Object tree) {
    if (tree instanceof Map<?, ?> fields) {
      Map<Object, Object> moved = new HashMap<>();
      fields.forEach((key, item) -> moved.put(key, yearsLater(item)));
      return moved;
    } else if (tree instanceof List<?> items) {
      return items.stream().map(Defaults::yearsLater).toList();
    } else if (tree instanceof String text && DATE.matcher(text).lookingAt()) {
      return (Integer.parseInt(text.substring(0, 4)) + CALENDAR_YEARS) + text.substring(4);
    } else if (tree instanceof Number && isNearNow(tree)) {
      BigDecimal number = new BigDecimal(tree.toString());
      return number.add(number);
    }
    return tree;
  }

  /**
   * Two readings of a clock can be equal, so such a default is known only by its value.
   *
   * @param later is {@code rewritten} for the given times moved far ahead, or null. A default that
   *     has moved with them does not come from the clock
   */
  private static String addedTime(Object given, Object rewritten, Object later, String path) {
    String found = null;
    if (rewritten instanceof Map<?, ?> fields) {
      Map<?, ?> own = given instanceof Map<?, ?> map ? map : Map.of();
      for (Map.Entry<?, ?> field : fields.entrySet()) {
        // Under another name, the sender may have given the value itself.
        if (found == null && !own.containsValue(Objects.requireNonNullElse(field.getValue(), ""))) {
          Object key = field.getKey();
          Object moved = later instanceof Map<?, ?> map ? map.get(key) : null;
          found = addedTime(own.get(key), field.getValue(), moved, path + "." + key);
        }
      }
    } else if (rewritten instanceof List<?> items && given instanceof List<?> own) {
      for (int at = 0; found == null && at < Math.min(items.size(), own.size()); at++) {
        Object moved = later instanceof List<?> list && at < list.size() ? list.get(at) : null;
        found = addedTime(own.get(at), items.get(at), moved, path + "." + at);
      }
    } else if ((given == null || given.equals(0L)) && isNearNow(rewritten)) {
      return later == null || isNearNow(later) ? path : null;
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
