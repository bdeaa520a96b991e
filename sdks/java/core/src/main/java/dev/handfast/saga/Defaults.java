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

  /** Two readings of a value differ. */
  static final class GeneratedException extends IllegalArgumentException {
    private static final long serialVersionUID = 1;

    GeneratedException(String message) {
      super(message);
    }
  }

  private Defaults() {}

  /**
   * Reads a tree, and warns of a default that may come from the clock.
   *
   * @throws GeneratedException if two readings differ
   */
  static <T> T readFixed(
      Object tree,
      Function<Object, T> read,
      UnaryOperator<Object> write,
      String name,
      Definition definition) {
    T value = read.apply(tree);
    String path = Difference.find(value, read.apply(tree), name);
    if (path != null) {
      throw new GeneratedException(
          "`%s` is made by a function, so each step and undo would get another value: send it"
              .formatted(path));
    }
    String time = addedTime(tree, writeOrNull(value, write), name);
    if (time != null) {
      definition.warnOnce(
          "default of " + name,
          "the default of `%s` is a time near today: if it comes from the clock,".formatted(time)
              + " send it, or later steps and undos may get another value");
    }
    return value;
  }

  private static Object writeOrNull(Object value, UnaryOperator<Object> write) {
    try {
      return write.apply(value);
    } catch (RuntimeException e) {
      // A type that is only read need not be writable.
      return null;
    }
  }

  /** Two readings of a clock can be equal, so only its value hints at such a default. */
  private static String addedTime(Object given, Object rewritten, String path) {
    String found = null;
    if (rewritten instanceof Map<?, ?> fields) {
      Map<?, ?> own = given instanceof Map<?, ?> map ? map : Map.of();
      for (Map.Entry<?, ?> field : fields.entrySet()) {
        // Under another name, the sender may have given the value itself.
        if (found == null && !own.containsValue(Objects.requireNonNullElse(field.getValue(), ""))) {
          Object key = field.getKey();
          found = addedTime(own.get(key), field.getValue(), path + "." + key);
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
