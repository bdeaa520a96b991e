package dev.handfast.saga;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.Serializable;
import java.lang.invoke.SerializedLambda;
import java.lang.reflect.Method;

/** The names of undos, which operators see with a failure. They are no part of a definition. */
final class FunctionNames {
  private static final int BYTES_MAX = 128;

  private FunctionNames() {}

  /** Returns a name that the application has given, or throws IllegalArgumentException. */
  static String check(String name) {
    if (!isValid(name)) {
      throw new IllegalArgumentException(
          "the name of an undo must be 1 to " + BYTES_MAX + " bytes, such as `refund`");
    }
    return name;
  }

  /** Returns the name in a method reference such as {@code Payments::refund}, or else null. */
  static String of(Serializable function) {
    try {
      Method writeReplace = function.getClass().getDeclaredMethod("writeReplace");
      writeReplace.setAccessible(true);
      String name = ((SerializedLambda) writeReplace.invoke(function)).getImplMethodName();
      boolean isGenerated = name.contains("$") || name.startsWith("<");
      return isGenerated || name.equals("undo") || !isValid(name) ? null : name;
    } catch (ReflectiveOperationException | RuntimeException | LinkageError e) {
      // It is no lambda, or its module is closed.
      return null;
    }
  }

  private static boolean isValid(String name) {
    return !name.isBlank() && name.getBytes(UTF_8).length <= BYTES_MAX;
  }
}
