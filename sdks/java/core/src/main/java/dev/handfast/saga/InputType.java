package dev.handfast.saga;

import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;

/** A Java type in a saga's input, by the form that it has in JSON. */
record InputType(Type type) {
  enum Form {
    TEXT,
    BOOLEAN,
    INTEGER,
    FLOAT,
    /** It travels as a string, so that it keeps its digits. */
    DECIMAL,
    ENUM,
    OPTIONAL,
    LIST,
    MAP,
    RECORD,
    /** Only the codec knows its form. */
    OTHER
  }

  private static final Set<Class<?>> INTEGERS =
      Set.of(short.class, Short.class, int.class, Integer.class, long.class, Long.class);
  private static final Set<Class<?>> FLOATS =
      Set.of(float.class, Float.class, double.class, Double.class);

  Class<?> raw() {
    if (type instanceof ParameterizedType generic) {
      return (Class<?>) generic.getRawType();
    }
    return type instanceof Class<?> plain ? plain : Object.class;
  }

  Form form() {
    Class<?> raw = raw();
    if (raw == String.class) {
      return Form.TEXT;
    } else if (raw == boolean.class || raw == Boolean.class) {
      return Form.BOOLEAN;
    } else if (INTEGERS.contains(raw)) {
      return Form.INTEGER;
    } else if (FLOATS.contains(raw)) {
      return Form.FLOAT;
    } else if (raw == BigDecimal.class || raw == BigInteger.class) {
      return Form.DECIMAL;
    } else if (raw.isEnum()) {
      return Form.ENUM;
    } else if (!(type instanceof ParameterizedType generic)) {
      return raw.isRecord() ? Form.RECORD : Form.OTHER;
    } else if (raw == Optional.class) {
      return Form.OPTIONAL;
    } else if (raw == List.class || raw == Set.class || raw == Collection.class) {
      return Form.LIST;
    } else {
      boolean hasTextKeys = raw == Map.class && generic.getActualTypeArguments()[0] == String.class;
      return hasTextKeys ? Form.MAP : Form.OTHER;
    }
  }

  /** Whether it is a class of Kotlin, other than a record. Only the codec knows its fields. */
  boolean isKotlinClass() {
    return !raw().isRecord()
        && !raw().isEnum()
        && Stream.of(raw().getDeclaredAnnotations())
            .anyMatch(
                annotation -> annotation.annotationType().getName().equals("kotlin.Metadata"));
  }

  /** The type of the content of an optional, a list or a map. */
  InputType element() {
    Type[] arguments = ((ParameterizedType) type).getActualTypeArguments();
    Type last = arguments[arguments.length - 1];
    return new InputType(last instanceof WildcardType open ? open.getUpperBounds()[0] : last);
  }

  /** Whether a field may be missing. Many libraries have an annotation with this name. */
  static boolean isNullable(RecordComponent field) {
    return Stream.of(field, field.getAccessor(), field.getAnnotatedType())
        .flatMap(place -> Stream.of(place.getAnnotations()))
        .anyMatch(annotation -> annotation.annotationType().getSimpleName().equals("Nullable"));
  }

  static InputType of(RecordComponent field) {
    return new InputType(field.getGenericType());
  }
}
