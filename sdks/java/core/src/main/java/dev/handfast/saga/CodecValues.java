package dev.handfast.saga;

import dev.handfast.JsonCodec;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import java.lang.reflect.Modifier;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;

/** Writes and reads values with the application's codec, so that they arrive as they were given. */
record CodecValues(JsonCodec codec) {
  <T> T read(String json, Type type) {
    return codec.lossless().read(json, type);
  }

  Object treeOf(Object value) {
    return Json.parse(Internals.get().plainJson(codec, value));
  }

  /**
   * Returns the JSON of a value, in the codec's usual form if that loses nothing.
   *
   * @throws IllegalArgumentException if it cannot be read again, or would arrive as another value
   */
  private String write(Object value, Type type, String name) {
    String usual = writeWith(codec, value, name);
    try {
      Object arriving = read(usual, type);
      if (Difference.find(value, arriving, name) == null) {
        return usual;
      }
    } catch (IllegalArgumentException e) {
      // The constructor may miss an empty list that the codec has left out.
    }
    String whole = writeWith(codec.lossless(), value, name);
    Object arriving;
    try {
      arriving = read(whole, type);
    } catch (RuntimeException e) {
      throw new IllegalArgumentException("`" + name + "` cannot be read from its own JSON", e);
    }
    Difference.refuse(value, arriving, name);
    return whole;
  }

  private static String writeWith(JsonCodec codec, Object value, String name) {
    try {
      return Internals.get().plainJson(codec, value);
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException("`" + name + "` is no JSON: " + e.getMessage(), e);
    }
  }

  /**
   * As {@link #write}, for a part of an input. There the node would shorten 1.10 and round long
   * numbers, so they are sent as text if the type reads that, unless the node needs the numbers.
   */
  Object writeInput(Object value, Type type, String name, BooleanSupplier isReadByNode) {
    Object tree = Json.parse(write(value, type, name));
    Object quoted = withNumbersAsText(tree);
    if (tree == null || tree.equals(quoted) || isReadByNode.getAsBoolean()) {
      return tree;
    }
    return arrivesUnchanged(value, quoted, type) ? quoted : tree;
  }

  /** As {@link #writeInput}, for a whole input, of which the node may read only some fields. */
  Object writeInputFields(Object input, Type type, Predicate<String> isReadByNode) {
    if (!(Json.parse(write(input, type, "input")) instanceof Map<?, ?> written)) {
      throw new IllegalArgumentException("the input is no JSON object: use a data class");
    }
    Map<Object, Object> fields = new LinkedHashMap<>(written);
    written.forEach(
        (name, tree) -> {
          Object quoted = withNumbersAsText(tree);
          if (!Objects.equals(tree, quoted) && !isReadByNode.test("input." + name)) {
            fields.put(name, quoted);
            if (!arrivesUnchanged(input, fields, type)) {
              fields.put(name, tree);
            }
          }
        });
    return fields;
  }

  private boolean arrivesUnchanged(Object value, Object tree, Type type) {
    try {
      return Difference.find(value, read(Json.write(tree), type), "") == null;
    } catch (IllegalArgumentException e) {
      return false;
    }
  }

  private static Object withNumbersAsText(Object tree) {
    if (tree instanceof BigDecimal number && number.scale() > 0) {
      double nearest = number.doubleValue();
      boolean isKept = Double.isFinite(nearest) && BigDecimal.valueOf(nearest).equals(number);
      return isKept ? number : number.toString();
    } else if (tree instanceof BigInteger number && number.bitLength() > Long.SIZE) {
      return number.toString();
    } else if (tree instanceof List<?> items) {
      return items.stream().map(CodecValues::withNumbersAsText).toList();
    } else if (tree instanceof Map<?, ?> map) {
      Map<Object, Object> fields = new LinkedHashMap<>();
      map.forEach((key, item) -> fields.put(key, withNumbersAsText(item)));
      return fields;
    }
    return tree;
  }

  /** Throws IllegalArgumentException if the type has a union whose members look alike in JSON. */
  void checkType(Type type, String name) {
    checkType(type, name, new HashSet<>());
  }

  /** Jackson tells a type that it can never construct from JSON that does not fit. */
  boolean lacksReader(Class<?> type) {
    try {
      read("{}", type);
      return false;
    } catch (RuntimeException e) {
      Throwable cause = e.getCause();
      return cause != null && cause.getClass().getSimpleName().equals("InvalidDefinitionException");
    }
  }

  private void checkType(Type type, String name, Set<Type> seen) {
    if (!seen.add(type)) {
      return;
    }
    Class<?> raw = new InputType(type).raw();
    if (raw.isSealed()
        && Modifier.isAbstract(raw.getModifiers())
        && !raw.isEnum()
        && lacksReader(raw)) {
      throw new IllegalArgumentException(
          "`%s` is the sealed type %s, and its JSON does not say which class it has: add a type id,"
                  .formatted(name, raw.getSimpleName())
              + " as with @JsonTypeInfo");
    } else if (raw.isRecord()) {
      for (RecordComponent field : raw.getRecordComponents()) {
        // An annotation of the field may give the type id.
        if (field.getAccessor().getAnnotations().length == 0) {
          checkType(field.getGenericType(), name + "." + field.getName(), seen);
        }
      }
    } else if (type instanceof ParameterizedType) {
      checkType(new InputType(type).element().type(), name, seen);
    }
  }
}
