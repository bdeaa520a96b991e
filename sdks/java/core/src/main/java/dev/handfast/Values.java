package dev.handfast;

import dev.handfast.internal.Json;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Function;

/** Turns the application's values into the JSON that the node reads as exactly these values. */
final class Values {
  private static final int DOUBLE_DIGITS = 15;
  private static final int LONG_DIGITS = 20;

  private Values() {}

  /** Returns a copy as a JSON tree, in which a template is a string with a mark. */
  static Object treeOf(Object value, Function<Object, String> writeOther) {
    return treeOf(value, writeOther, 0);
  }

  private static Object treeOf(Object value, Function<Object, String> writeOther, int depth) {
    if (depth > Json.DEPTH_MAX) {
      throw new IllegalArgumentException("the value is nested too deeply, or contains itself");
    } else if (value instanceof Template template) {
      return template.marked();
    } else if (value instanceof CharSequence || value instanceof UUID || value instanceof Instant) {
      return value.toString();
    } else if (value instanceof Double || value instanceof Float) {
      if (!Double.isFinite(((Number) value).doubleValue())) {
        throw new IllegalArgumentException("JSON has no number " + value);
      }
      return value;
    } else if (value instanceof Integer || value instanceof Short || value instanceof Byte) {
      return ((Number) value).longValue();
    } else if (value == null
        || value instanceof Boolean
        || value instanceof Long
        || value instanceof BigInteger
        || value instanceof BigDecimal) {
      return value;
    } else if (value instanceof Object[] items) {
      return treeOf(Arrays.asList(items), writeOther, depth);
    } else if (value instanceof Collection<?> items) {
      return items.stream().map(item -> treeOf(item, writeOther, depth + 1)).toList();
    } else if (value instanceof Map<?, ?> map
        && map.keySet().stream().allMatch(String.class::isInstance)) {
      Map<String, Object> fields = new LinkedHashMap<>();
      map.forEach((key, item) -> fields.put((String) key, treeOf(item, writeOther, depth + 1)));
      return fields;
    }
    return Json.parse(writeOther.apply(value));
  }

  /** For a place where the node keeps the text as it is. */
  static String plainJson(JsonCodec codec, Object value) {
    return withoutTemplate(treeOf(value, codec::write));
  }

  /** As {@link #plainJson}, but also with what the codec's settings lose, such as an empty list. */
  static String wholeJson(JsonCodec codec, Object value) {
    return withoutTemplate(wholeTree(codec, value));
  }

  /** Is {@link #treeOf}, with what the codec's settings lose. */
  static Object wholeTree(JsonCodec codec, Object value) {
    return treeOf(value, other -> writeWhole(codec, other));
  }

  /** Keeps the usual form where that loses nothing, because a condition may test for a field. */
  private static String writeWhole(JsonCodec codec, Object value) {
    String usual = codec.write(value);
    JsonCodec lossless = codec.lossless();
    try {
      String whole = lossless.write(value);
      return whole.equals(lossless.write(lossless.read(usual, value.getClass()))) ? usual : whole;
    } catch (RuntimeException e) {
      // A type that is only sent need not be readable.
      return usual;
    }
  }

  private static String withoutTemplate(Object tree) {
    String text = Json.write(tree);
    if (text.contains(Template.MARK)) {
      throw noTemplate();
    }
    return text;
  }

  /** For a place where the node parses the value, and may read templates in it. */
  static Object exact(Object tree, boolean hasTemplates) {
    if (tree instanceof String text) {
      boolean isTemplate = text.startsWith(Template.MARK);
      String source = isTemplate ? text.substring(Template.MARK.length()) : text;
      if (source.contains(Template.MARK) || (isTemplate && !hasTemplates)) {
        throw noTemplate();
      }
      return hasTemplates && !isTemplate ? Template.escape(text) : source;
    } else if (tree instanceof BigDecimal || tree instanceof BigInteger) {
      return wholeIfShort(new BigDecimal(tree.toString()));
    } else if (tree instanceof List<?> items) {
      return items.stream().map(item -> exact(item, hasTemplates)).toList();
    } else if (tree instanceof Map<?, ?> map) {
      Map<String, Object> fields = new LinkedHashMap<>();
      map.forEach((key, item) -> fields.put((String) exact(key, false), exact(item, hasTemplates)));
      return fields;
    }
    return tree;
  }

  /** Writes an integer of 64 bits, with or without a sign, as one: 1000, and not 1E+3. */
  private static Number wholeIfShort(BigDecimal number) {
    if (number.scale() <= 0 && (long) number.precision() - number.scale() <= LONG_DIGITS) {
      BigInteger whole = number.toBigInteger();
      if (whole.bitLength() <= (whole.signum() < 0 ? Long.SIZE - 1 : Long.SIZE)) {
        return whole;
      }
    }
    return number;
  }

  /** For the {@link #exact} tree of a definition, whose decimals the node stores as doubles. */
  static void checkFitsDouble(Object tree) {
    if (tree instanceof BigDecimal number && !fitsDouble(number)) {
      throw new IllegalArgumentException("the node would round this number: send it as a string");
    } else if (tree instanceof List<?> items) {
      items.forEach(Values::checkFitsDouble);
    } else if (tree instanceof Map<?, ?> fields) {
      fields.values().forEach(Values::checkFitsDouble);
    }
  }

  private static boolean fitsDouble(BigDecimal number) {
    double nearest = number.doubleValue();
    boolean isShort = number.precision() <= DOUBLE_DIGITS && Math.abs(nearest) >= Double.MIN_NORMAL;
    return Double.isFinite(nearest)
        && (isShort || BigDecimal.valueOf(nearest).compareTo(number) == 0);
  }

  private static IllegalArgumentException noTemplate() {
    return new IllegalArgumentException("the node reads no template here: give a plain value");
  }
}
