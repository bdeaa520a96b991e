package dev.handfast.internal.barrier;

import dev.handfast.service.CallHook;
import dev.handfast.service.CallInfo;
import dev.handfast.service.ServiceCall;
import java.lang.System.Logger.Level;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;

/** Runs a function inside a {@link CallHook}, and keeps its result out of the hook's reach. */
public final class HookedCall<T> {
  private static final System.Logger LOG = System.getLogger("dev.handfast");

  // Interrupts and Spring's transaction are bound to it.
  private final Thread thread = Thread.currentThread();
  private final Callable<T> function;
  private boolean mayRun = true;
  private T output;
  private Throwable failure;

  private HookedCall(Callable<T> function) {
    this.function = function;
  }

  /**
   * The verb can differ from the call's, because an undo follows a refusal on the route at once.
   */
  public static CallInfo describe(ServiceCall call, String saga, String step, String verb) {
    String number = call.header("Handfast-Attempt");
    int attempt = number.matches("[0-9]{1,9}") ? Integer.parseInt(number) : 0;
    return new CallInfo(
        call.gid(), saga, step, verb, attempt, call.traceparent(), call.tracestate());
  }

  public static <T> T run(CallHook hook, CallInfo info, Callable<T> function) throws Exception {
    var call = new HookedCall<>(function);
    try {
      hook.around(info, call::next);
    } catch (Throwable e) {
      if (e != call.failure) {
        LOG.log(
            Level.ERROR, "the CallHook has failed at `" + info.step() + "` for " + info.gid(), e);
      }
    }
    return call.end();
  }

  private void next() throws Exception {
    if (Thread.currentThread() != thread || !mayRun) {
      throw new IllegalStateException(
          "a CallHook may run `next` only once, on its own thread, before it returns");
    }
    mayRun = false;
    try {
      output = function.call();
    } catch (Throwable e) {
      failure = e;
      throw e;
    }
  }

  private T end() throws Exception {
    if (mayRun) {
      mayRun = false;
      // It has no cause, because the hook's exception could be a refusal.
      throw new IllegalStateException("the CallHook has not run `next`: run it once");
    } else if (failure instanceof Error error) {
      throw error;
    } else if (failure != null) {
      throw failure instanceof Exception exception ? exception : new ExecutionException(failure);
    }
    return output;
  }
}
