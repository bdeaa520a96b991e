package dev.handfast.internal.guesses;

import dev.handfast.internal.barrier.Outputs;
import dev.handfast.internal.guesses.LambdaCode.MethodReference;
import java.io.IOException;
import java.io.InputStream;
import java.io.Serializable;
import java.lang.invoke.SerializedLambda;
import java.lang.reflect.Method;
import java.util.Objects;
import java.util.Optional;

/**
 * Refuses a function such as {@code call -> provider.refundAsync(call.key())}. For a void
 * interface, the compiler drops the future, so the call would be done before or without its work.
 *
 * <p>An overload cannot catch that, because it would make every such lambda ambiguous. So the void
 * interfaces are serializable, which lets a lambda name its method. Nothing is serialized.
 */
public final class DroppedResult {
  private DroppedResult() {}

  /** Returns the function, or throws IllegalArgumentException. */
  public static <F extends Serializable> F check(F function, String step) {
    Class<?> dropped = typeOf(Objects.requireNonNull(function, "function"));
    if (dropped == ResultType.Erased.class) {
      // Its type is not known before it runs, and then the compiled lambda has dropped it.
      throw new IllegalArgumentException(
          "a function of `%s` drops the result of another function, which may be a future:"
                  .formatted(step)
              + " wait for it, as with join(), or put the call in a block on a line of its own if"
              + " it is none");
    } else if (Outputs.isAsynchronous(dropped)) {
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
      return typeOf((SerializedLambda) writeReplace.invoke(function), loader);
    } catch (ReflectiveOperationException | IOException | RuntimeException | LinkageError e) {
      // It is no lambda, its module is closed, or its class file cannot be read.
      return void.class;
    }
  }

  private static Class<?> typeOf(SerializedLambda lambda, ClassLoader loader)
      throws IOException, ClassNotFoundException {
    String name = lambda.getImplMethodName();
    var own = new MethodReference(lambda.getImplClass(), name, lambda.getImplMethodSignature());
    if (name.startsWith("lambda$")) {
      try (InputStream bytes = loader.getResourceAsStream(own.owner() + ".class")) {
        LambdaCode code =
            bytes == null ? null : LambdaCode.of(bytes.readAllBytes(), name).orElse(null);
        if (code != null) {
          return ResultType.of(code.droppedCall().orElse(own), loader, code::innerLambda);
        }
      }
    }
    return ResultType.of(own, loader, type -> Optional.empty());
  }
}
