package dev.handfast.internal.barrier;

import dev.handfast.service.Handler;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;
import java.util.stream.Stream;

/** Keeps a value that stands for unfinished or failed work from being taken for an output. */
public final class Outputs {
  /** An output that is not null for a condition, and is null for a function. */
  public static final Map<String, Object> NOTHING = Map.of("handfast.nothing", true);

  /** The JSON that is sent in the place of an output that is too long, blanked or no JSON. */
  public static final String OMITTED = "{\"handfast.omitted\":true}";

  public static final String WHY_OMITTED =
      "the output was too long to be kept, or had no JSON: store it elsewhere, and return its key."
          + " After a restore, the barrier may have blanked it";

  private static final String RESPONSE_ENTITY = "org.springframework.http.ResponseEntity";

  private static final ClassValue<Boolean> IS_ASYNCHRONOUS =
      new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
          return type == Future.class
              || type == CompletionStage.class
              || type == Flow.Publisher.class
              || type.getName().equals("org.reactivestreams.Publisher")
              || (type.getSuperclass() != null && get(type.getSuperclass()))
              || Stream.of(type.getInterfaces()).anyMatch(this::get);
        }
      };

  private Outputs() {}

  public static boolean isNothing(Object tree) {
    return NOTHING.equals(tree);
  }

  /** The node also puts this mark into an output of which it has kept only a part. */
  public static boolean isOmitted(Object tree) {
    return tree instanceof Map<?, ?> fields && fields.containsKey("handfast.omitted");
  }

  /** A codec would write these as JSON, and the call would be done before or without its work. */
  public static boolean showsNoSuccess(Object value) {
    return (value != null && isAsynchronous(value.getClass()))
        || value instanceof Throwable
        || (value instanceof Handler.Response response && response.status() >= 400)
        || isSpringError(value);
  }

  /** Whether a value of this type stands for work that ends later, or has not begun. */
  public static boolean isAsynchronous(Class<?> type) {
    return IS_ASYNCHRONOUS.get(type);
  }

  private static boolean isSpringError(Object value) {
    if (value == null || !value.getClass().getName().equals(RESPONSE_ENTITY)) {
      return false;
    }
    try {
      Method status = value.getClass().getMethod("getStatusCode");
      return (Boolean) status.getReturnType().getMethod("isError").invoke(status.invoke(value));
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException("the status of a ResponseEntity cannot be read", e);
    }
  }
}
