package dev.handfast.saga;

import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.IntStream;

/** Compares a value with the one that is read from its JSON, also if its class has no equals. */
final class Difference {
  private final Set<Object> outer = Collections.newSetFromMap(new IdentityHashMap<>());

  private Difference() {}

  /** Returns the path of the first part that differs, or null. */
  static String find(Object sent, Object got, String path) {
    return new Difference().compare(sent, got, path);
  }

  /** Throws IllegalArgumentException if a part differs. The message has no value. */
  static void refuse(Object sent, Object got, String path) {
    String changed = find(sent, got, path);
    if (changed != null) {
      throw new IllegalArgumentException(
          "`%s` would arrive as another value or class: its JSON leaves it out or changes it."
                  .formatted(changed)
              + " Declare its exact type, give subclasses a type id, or mark a cache as transient");
    }
  }

  private String compare(Object sent, Object got, String path) {
    if (outer.contains(sent)) {
      // A reference back to an owner, as between entities, has no data of its own.
      return null;
    } else if (sent == null || got == null) {
      return sent == got || Optional.empty().equals(sent == null ? got : sent) ? null : path;
    }
    outer.add(sent);
    try {
      return compareParts(sent, got, path);
    } finally {
      outer.remove(sent);
    }
  }

  private String compareParts(Object sent, Object got, String path) {
    if (sent instanceof Optional<?> one && got instanceof Optional<?> other) {
      return compare(one.orElse(null), other.orElse(null), path);
    } else if (sent instanceof Number one && isJson(got)) {
      return got instanceof Number other && isSameNumber(one, other) ? null : path;
    } else if (sent instanceof Map<?, ?> one && got instanceof Map<?, ?> other) {
      return compareEntries(one, other, path);
    } else if (sent instanceof Set<?> one && got instanceof Collection<?> other) {
      return one.size() == other.size() && hasAll(other, one) ? null : path;
    } else if (itemsOf(sent) != null && itemsOf(got) != null) {
      return compareItems(itemsOf(sent), itemsOf(got), path);
    } else if (sent instanceof ZonedDateTime one && got instanceof ZonedDateTime other) {
      // RFC 3339, which conditions and other services read, has no name of a zone.
      return one.toOffsetDateTime().equals(other.toOffsetDateTime()) ? null : path;
    } else if (sent.getClass().getName().contains(".jackson.databind.node.")) {
      return null;
    } else if (sent.getClass() != got.getClass()) {
      // Only a place of the type Object can take plain JSON instead, and there that is meant.
      return isJson(got) || (isOfJdk(sent.getClass()) && got.equals(sent)) ? null : path;
    } else if (sent.getClass() == Object.class) {
      return null; // A lock.
    } else if (sent instanceof Enum<?> || isOfJdk(sent.getClass())) {
      return sent.equals(got) || sent.toString().equals(got.toString()) ? null : path;
    }
    return compareFields(sent, got, path);
  }

  private static boolean isJson(Object value) {
    return value instanceof Map
        || value instanceof List
        || value instanceof String
        || value instanceof Number
        || value instanceof Boolean;
  }

  private static boolean isOfJdk(Class<?> type) {
    return type.getName().startsWith("java.") || type.getName().startsWith("sun.");
  }

  private static boolean isSameNumber(Number sent, Number got) {
    if (sent instanceof BigDecimal one && got instanceof BigDecimal other && one.scale() >= 0) {
      return one.equals(other);
    } else if (!Double.isFinite(sent.doubleValue()) || !Double.isFinite(got.doubleValue())) {
      return sent.toString().equals(got.toString());
    }
    return new BigDecimal(sent.toString()).compareTo(new BigDecimal(got.toString())) == 0;
  }

  /** Returns null unless the value is a collection or an array. */
  private static List<?> itemsOf(Object value) {
    if (value.getClass().isArray()) {
      return IntStream.range(0, Array.getLength(value)).mapToObj(i -> Array.get(value, i)).toList();
    }
    return value instanceof Collection<?> items ? new ArrayList<>(items) : null;
  }

  private boolean hasAll(Collection<?> got, Set<?> sent) {
    return sent.stream()
        .allMatch(
            one -> got.contains(one) || got.stream().anyMatch(it -> compare(one, it, "") == null));
  }

  private String compareItems(List<?> sent, List<?> got, String path) {
    String found = sent.size() == got.size() ? null : path;
    for (int at = 0; found == null && at < sent.size(); at++) {
      found = compare(sent.get(at), got.get(at), path + "." + at);
    }
    return found;
  }

  private String compareEntries(Map<?, ?> sent, Map<?, ?> got, String path) {
    // A sorted map would throw for a key of another class.
    Map<?, ?> arrived = new HashMap<>(got);
    for (Map.Entry<?, ?> entry : sent.entrySet()) {
      String found =
          compare(entry.getValue(), arrived.get(entry.getKey()), path + "." + entry.getKey());
      if (found != null) {
        return found;
      }
    }
    return null;
  }

  private String compareFields(Object sent, Object got, String path) {
    for (Class<?> type = sent.getClass(); !isOfJdk(type); type = type.getSuperclass()) {
      for (Field field : type.getDeclaredFields()) {
        boolean isData = (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0;
        if (isData && !field.isSynthetic() && field.trySetAccessible()) {
          String found = compare(get(field, sent), get(field, got), path + "." + field.getName());
          if (found != null && !isDefaultOfGetter(field, sent, got)) {
            return found;
          }
        }
      }
    }
    return null;
  }

  /** Whether a null field arrives as the value that its getter gives, such as an empty list. */
  private static boolean isDefaultOfGetter(Field field, Object sent, Object got) {
    if (get(field, sent) != null) {
      return false;
    }
    String name = Character.toUpperCase(field.getName().charAt(0)) + field.getName().substring(1);
    try {
      Method getter = sent.getClass().getMethod("get" + name);
      return getter.trySetAccessible() && get(field, got).equals(getter.invoke(sent));
    } catch (ReflectiveOperationException e) {
      return false;
    }
  }

  private static Object get(Field field, Object owner) {
    try {
      return field.get(owner);
    } catch (IllegalAccessException e) {
      throw new IllegalStateException(e);
    }
  }
}
