package dev.handfast.saga;

import dev.handfast.JsonCodec;
import dev.handfast.internal.Json;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.RecordComponent;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Stream;

/**
 * Converts a saga's input to JSON and back, as {@link InputSchema} describes it. The codec gets
 * only the types that the schema leaves open, so its settings cannot contradict a stored
 * definition.
 *
 * <p>Jackson's record mapper would obey annotations and coerce values, so that an input could
 * differ from its stored schema. It also could not pass the open types to another codec.
 *
 * @param isReadByNode whether a condition or a template may read the part at a path
 * @param keepsLosses whether the codec's JSON is sent as it is, as earlier SDKs did
 */
record InputMapping(CodecValues others, Predicate<String> isReadByNode, boolean keepsLosses) {
  // Beyond this, a decimal without its exponent could be gigabytes of zeros.
  private static final int PLAIN_SCALE_MAX = 1000;

  /** For input that is not sent. */
  InputMapping(JsonCodec codec) {
    this(new CodecValues(codec), path -> true, false);
  }

  /** Throws IllegalArgumentException if a part of the input would arrive as another value. */
  Object writeWhole(Object input, InputType type) {
    Object tree =
        input != null && type.isKotlinClass()
            ? others.writeInputFields(input, type.type(), isReadByNode)
            : write(input, type, "input");
    Object arriving;
    try {
      arriving = read(tree, type);
    } catch (IllegalArgumentException e) {
      // A value is missing, which the node reports.
      return tree;
    }
    Difference.refuse(input, arriving, "input");
    return tree;
  }

  Object write(Object value, InputType type, String path) {
    if (value == null) {
      return null;
    }
    return switch (type.form()) {
      case TEXT, BOOLEAN -> value;
      case INTEGER -> ((Number) value).longValue();
      case FLOAT -> writeFloat((Number) value, path);
      case DECIMAL -> writeDecimal(new BigDecimal(value.toString()));
      case ENUM -> ((Enum<?>) value).name();
      case OPTIONAL -> write(((Optional<?>) value).orElse(null), type.element(), path);
      case LIST -> writeItems((Collection<?>) value, type, path);
      case MAP -> {
        Map<Object, Object> fields = new LinkedHashMap<>();
        ((Map<?, ?>) value)
            .forEach((key, item) -> fields.put(key, write(item, type.element(), path + "." + key)));
        yield fields;
      }
      case RECORD -> writeRecord(value, path);
      case OTHER ->
          keepsLosses
              ? others.treeOf(value)
              : others.writeInput(value, type.type(), path, () -> isReadByNode.test(path));
    };
  }

  private static BigDecimal writeFloat(Number number, String path) {
    if (!Double.isFinite(number.doubleValue())) {
      throw new IllegalArgumentException("`" + path + "` is not finite, which JSON cannot hold");
    }
    return new BigDecimal(number.toString());
  }

  private static String writeDecimal(BigDecimal decimal) {
    boolean isShort = Math.abs((long) decimal.scale()) <= PLAIN_SCALE_MAX;
    return isShort ? decimal.toPlainString() : decimal.toString();
  }

  private List<Object> writeItems(Collection<?> items, InputType type, String path) {
    List<Object> trees = new ArrayList<>();
    items.forEach(item -> trees.add(write(item, type.element(), path + "." + trees.size())));
    return trees;
  }

  private Map<String, Object> writeRecord(Object value, String path) {
    Map<String, Object> fields = new LinkedHashMap<>();
    for (RecordComponent field : value.getClass().getRecordComponents()) {
      String inner = path + "." + field.getName();
      try {
        var accessor = field.getAccessor();
        accessor.setAccessible(true);
        fields.put(field.getName(), write(accessor.invoke(value), InputType.of(field), inner));
      } catch (ReflectiveOperationException e) {
        throw new IllegalArgumentException("cannot read `" + inner + "`", e);
      }
    }
    return fields;
  }

  /** Throws if the tree does not fit the type, or if a record's constructor refuses it. */
  Object read(Object tree, InputType type) {
    if (tree == null
        && type.form() != InputType.Form.OPTIONAL
        && type.form() != InputType.Form.OTHER) {
      throw new IllegalArgumentException("a value is missing");
    }
    return switch (type.form()) {
      case TEXT -> as(String.class, tree);
      case BOOLEAN -> as(Boolean.class, tree);
      case INTEGER, FLOAT -> readNumber(new BigDecimal(as(Number.class, tree).toString()), type);
      case DECIMAL -> readNumber(new BigDecimal(tree.toString()), type);
      case ENUM ->
          Stream.of(type.raw().getEnumConstants())
              .filter(constant -> ((Enum<?>) constant).name().equals(tree))
              .findAny()
              .orElseThrow(() -> new IllegalArgumentException("no such constant"));
      case OPTIONAL -> Optional.ofNullable(tree).map(present -> read(present, type.element()));
      case LIST -> readItems(as(List.class, tree), type);
      case MAP -> readEntries(as(Map.class, tree), type);
      case RECORD -> readRecord(as(Map.class, tree), type.raw());
      case OTHER -> tree == null ? null : others.read(Json.write(tree), type.type());
    };
  }

  private static <T> T as(Class<T> form, Object tree) {
    if (!form.isInstance(tree)) {
      throw new IllegalArgumentException("it is no " + form.getSimpleName());
    }
    return form.cast(tree);
  }

  private static Object readNumber(BigDecimal number, InputType type) {
    Class<?> raw = type.raw();
    if (raw == BigDecimal.class) {
      return number;
    } else if (raw == BigInteger.class) {
      return new BigInteger(writeDecimal(number));
    } else if (raw == long.class || raw == Long.class) {
      return number.longValueExact();
    } else if (raw == int.class || raw == Integer.class) {
      return number.intValueExact();
    } else if (raw == short.class || raw == Short.class) {
      return number.shortValueExact();
    } else if (raw == float.class || raw == Float.class) {
      return number.floatValue();
    }
    return number.doubleValue();
  }

  private Collection<Object> readItems(List<?> trees, InputType type) {
    List<Object> items = trees.stream().map(item -> read(item, type.element())).toList();
    return type.raw() == Set.class ? new LinkedHashSet<>(items) : items;
  }

  private Map<Object, Object> readEntries(Map<?, ?> trees, InputType type) {
    Map<Object, Object> entries = new LinkedHashMap<>();
    trees.forEach((key, item) -> entries.put(key, read(item, type.element())));
    return entries;
  }

  private Object readRecord(Map<?, ?> trees, Class<?> type) {
    RecordComponent[] fields = type.getRecordComponents();
    Object[] values = Stream.of(fields).map(field -> readField(trees, field)).toArray();
    Class<?>[] types = Stream.of(fields).map(RecordComponent::getType).toArray(Class<?>[]::new);
    try {
      var constructor = type.getDeclaredConstructor(types);
      constructor.setAccessible(true);
      return constructor.newInstance(values);
    } catch (InvocationTargetException e) {
      throw new IllegalArgumentException(e.getCause().getMessage(), e.getCause());
    } catch (ReflectiveOperationException e) {
      throw new IllegalArgumentException("cannot construct " + type.getName(), e);
    }
  }

  private Object readField(Map<?, ?> trees, RecordComponent field) {
    Object tree = trees.get(field.getName());
    try {
      return tree == null && InputType.isNullable(field) ? null : read(tree, InputType.of(field));
    } catch (RuntimeException e) {
      throw new IllegalArgumentException(field.getName() + ": " + e.getMessage(), e);
    }
  }
}
