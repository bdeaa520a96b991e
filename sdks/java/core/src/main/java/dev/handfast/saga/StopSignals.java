package dev.handfast.saga;

import java.lang.System.Logger.Level;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Handles SIGTERM and SIGINT for a while. A shutdown hook would not see a second signal, and would
 * run beside the hooks that close the application's pools and logs.
 */
final class StopSignals implements AutoCloseable {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final long JVM_ENDS_WITHIN_MS = 5000;
  private static final Set<StopSignals> OPEN = ConcurrentHashMap.newKeySet();

  private final Map<Object, Object> earlierHandlers = new HashMap<>();
  private final CompletableFuture<Void> closed = new CompletableFuture<>();
  private final Thread caller = Thread.currentThread();
  private final Runnable onSignal;
  private Method handle;
  private Method callHandler;
  private Thread hook;

  /** In a JVM that has no handlers for signals, {@code onShutdown} runs in a shutdown hook. */
  StopSignals(Runnable onSignal, Runnable onShutdown) {
    this.onSignal = onSignal;
    OPEN.add(this);
    try {
      install();
    } catch (ReflectiveOperationException e) {
      hook = new Thread(onShutdown, "handfast-worker-shutdown");
      Runtime.getRuntime().addShutdownHook(hook);
    }
  }

  /** It uses reflection, because a runtime may lack the module {@code jdk.unsupported}. */
  private synchronized void install() throws ReflectiveOperationException {
    Class<?> signalType = Class.forName("sun.misc.Signal");
    Class<?> handlerType = Class.forName("sun.misc.SignalHandler");
    MethodHandle receive =
        MethodHandles.lookup()
            .bind(this, "receive", MethodType.methodType(void.class, Object.class));
    Object handler = MethodHandleProxies.asInterfaceInstance(handlerType, receive);
    callHandler = handlerType.getMethod("handle", signalType);
    handle = signalType.getMethod("handle", signalType, handlerType);
    for (String name : List.of("TERM", "INT")) {
      Object signal = signalType.getConstructor(String.class).newInstance(name);
      earlierHandlers.put(signal, handle.invoke(null, signal, handler));
    }
  }

  /** The JVM calls this in a new daemon thread, so it may wait without keeping the JVM alive. */
  private void receive(Object signal) throws ReflectiveOperationException, InterruptedException {
    onSignal.run();
    Object earlier = earlierHandlerOf(signal);
    // The JVM's own handler would end the process under the running functions.
    if (earlier.getClass().getEnclosingClass() == signal.getClass()) {
      awaitApplication();
    }
    callHandler.invoke(earlier, signal);
  }

  private synchronized Object earlierHandlerOf(Object signal) {
    return earlierHandlers.get(signal);
  }

  /** Waits for all workers, and for the code after {@link Worker#run}, which may clean up. */
  private void awaitApplication() throws InterruptedException {
    Set<Thread> threads = new HashSet<>(Set.of(caller));
    Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getName().equals("main"))
        .forEach(threads::add);
    for (StopSignals open : OPEN) {
      threads.add(open.caller);
      open.closed.join();
    }
    for (Thread thread : threads) {
      thread.join(JVM_ENDS_WITHIN_MS);
      if (thread.isAlive()) {
        String text =
            "a signal has stopped the worker, but the thread `%s` goes on: end the process when"
                + " Worker.run returns, or use Worker.start";
        LOG.log(Level.WARNING, text.formatted(thread.getName()));
        thread.join();
      }
    }
    Thread.sleep(JVM_ENDS_WITHIN_MS);
  }

  @Override
  public void close() {
    OPEN.remove(this);
    closed.complete(null);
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
