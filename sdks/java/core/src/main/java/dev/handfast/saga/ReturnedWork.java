package dev.handfast.saga;

import dev.handfast.internal.barrier.Outputs;
import dev.handfast.service.Handler;
import java.lang.reflect.RecordComponent;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.BaseStream;

/** Throws IllegalStateException for a result whose type shows unfinished or failed work. */
final class ReturnedWork {
  // The limit ends the search in a value that contains itself.
  private static final int DEPTH_MAX = 4;

  private ReturnedWork() {}

  /** Also checks its items, as in {@code lines.stream().map(provider::chargeAsync).toList()}. */
  static void check(Object output, String step) {
    checkType(output, step);
    itemsOf(output).forEach(item -> checkType(item, step));
  }

  /** Searches an output whose JSON has lost a part, since that part may be the step's work. */
  static void checkParts(Object output, String step) {
    checkParts(output, step, DEPTH_MAX);
  }

  private static void checkParts(Object value, String step, int depthLeft) {
    checkType(value, step);
    if (value instanceof BaseStream || value instanceof Iterator) {
      throw noOutput(value, step);
    }
    if (depthLeft > 0) {
      partsOf(value).forEach(part -> checkParts(part, step, depthLeft - 1));
    }
  }

  private static void checkType(Object value, String step) {
    if (Outputs.showsNoSuccess(value) || value instanceof Handler.Response) {
      throw noOutput(value, step);
    }
  }

  private static Collection<?> itemsOf(Object output) {
    if (output instanceof Map<?, ?> fields) {
      return fields.values();
    }
    if (output instanceof Object[] items) {
      return Arrays.asList(items);
    }
    return output instanceof Collection<?> items ? items : List.of();
  }

  private static List<Object> partsOf(Object value) {
    List<Object> parts = new ArrayList<>();
    try {
      parts.addAll(itemsOf(value));
      if (value instanceof Optional<?> optional) {
        optional.ifPresent(parts::add);
      } else if (value instanceof Record) {
        for (RecordComponent field : value.getClass().getRecordComponents()) {
          var accessor = field.getAccessor();
          accessor.setAccessible(true);
          parts.add(accessor.invoke(value));
        }
      }
    } catch (ReflectiveOperationException | RuntimeException e) {
      // A part that cannot be read shows no type.
    }
    return parts;
  }

  private static IllegalStateException noOutput(Object value, String step) {
    return new IllegalStateException(
        "`%s` has returned a %s, which is no output: wait for the work and return its result, or"
                .formatted(step, value.getClass().getSimpleName())
            + " throw Refused. To answer later, add a wait for a signal after the step");
  }
}
