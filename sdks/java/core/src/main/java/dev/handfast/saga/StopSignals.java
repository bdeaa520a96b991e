package dev.handfast.saga;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Handles SIGTERM and SIGINT for a while. A shutdown hook would not see a second signal, and would
 * run beside the hooks that close the application's pools and logs.
 */
final class StopSignals implements AutoCloseable {
  private final Map<Object, Object> earlierHandlers = new HashMap<>();
  private Method handle;
  private Thread hook;

  /** In a JVM that has no handlers for signals, {@code onShutdown} runs in a shutdown hook. */
  StopSignals(Runnable onSignal, Runnable onShutdown) {
    try {
      install(onSignal);
    } catch (ReflectiveOperationException e) {
      hook = new Thread(onShutdown, "handfast-worker-shutdown");
      Runtime.getRuntime().addShutdownHook(hook);
    }
  }

  /** It uses reflection, because a runtime may lack the module {@code jdk.unsupported}. */
  private void install(Runnable onSignal) throws ReflectiveOperationException {
    Class<?> signalType = Class.forName("sun.misc.Signal");
    Class<?> handlerType = Class.forName("sun.misc.SignalHandler");
    MethodHandle run =
        MethodHandles.publicLookup()
            .findVirtual(Runnable.class, "run", MethodType.methodType(void.class))
            .bindTo(onSignal);
    Object handler =
        MethodHandleProxies.asInterfaceInstance(
            handlerType, MethodHandles.dropArguments(run, 0, signalType));
    handle = signalType.getMethod("handle", signalType, handlerType);
    for (String name : List.of("TERM", "INT")) {
      Object signal = signalType.getConstructor(String.class).newInstance(name);
      earlierHandlers.put(signal, handle.invoke(null, signal, handler));
    }
  }

  @Override
  public void close() {
    try {
      for (var earlier : earlierHandlers.entrySet()) {
        handle.invoke(null, earlier.getKey(), earlier.getValue());
      }
      if (hook != null) {
        Runtime.getRuntime().removeShutdownHook(hook);
      }
    } catch (ReflectiveOperationException | IllegalStateException e) {
      // The JVM is ending.
    }
  }
}
