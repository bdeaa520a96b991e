package dev.handfast.saga;

import dev.handfast.internal.barrier.Outputs;
import java.io.IOException;
import java.io.InputStream;
import java.io.Serializable;
import java.lang.invoke.SerializedLambda;
import java.lang.reflect.Method;
import java.util.Objects;

/**
 * Refuses a function such as {@code call -> provider.refundAsync(call.key())}. For a void
 * interface, the compiler drops the future, so the call would be done before or without its work.
 *
 * <p>An overload cannot catch that, because it would make every such lambda ambiguous. So the void
 * interfaces are serializable, which lets a lambda name its method. Nothing is serialized.
 */
final class DroppedResult {
  private DroppedResult() {}

  /** Returns the function, or throws IllegalArgumentException. */
  static <F extends Serializable> F check(F function, String step) {
    Class<?> dropped = typeOf(Objects.requireNonNull(function, "function"));
    if (Outputs.isAsynchronous(dropped)) {
      throw new IllegalArgumentException(
          "a function of `%s` returns a %s, for which nobody waits: wait for it in the function,"
                  .formatted(step, dropped.getSimpleName())
              + " as with join(), get() or block()");
    }
    return function;
  }

  private static Class<?> typeOf(Serializable function) {
    try {
      Method writeReplace = function.getClass().getDeclaredMethod("writeReplace");
      writeReplace.setAccessible(true);
      ClassLoader loader = function.getClass().getClassLoader();
      String descriptor = lastCall((SerializedLambda) writeReplace.invoke(function), loader);
      int result = descriptor.indexOf(")L");
      if (result < 0) {
        return void.class;
      }
      String name = descriptor.substring(result + 2, descriptor.length() - 1);
      return Class.forName(name.replace('/', '.'), false, loader);
    } catch (ReflectiveOperationException | IOException | RuntimeException | LinkageError e) {
      // It is no lambda, its module is closed, or its class file cannot be read.
      return void.class;
    }
  }

  /** Returns the descriptor of the method that gives the lambda its value. */
  private static String lastCall(SerializedLambda lambda, ClassLoader loader) throws IOException {
    String own = lambda.getImplMethodSignature();
    if (!lambda.getImplMethodName().startsWith("lambda$")) {
      return own;
    }
    try (InputStream file = loader.getResourceAsStream(lambda.getImplClass() + ".class")) {
      return file == null
          ? own
          : new ClassFile(file.readAllBytes()).droppedCall(lambda.getImplMethodName()).orElse(own);
    }
  }
}
