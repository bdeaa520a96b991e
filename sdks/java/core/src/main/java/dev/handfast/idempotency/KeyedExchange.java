package dev.handfast.idempotency;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.AsyncEvent;
import jakarta.servlet.AsyncListener;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

/** Ends a request's run exactly once, whichever of its dispatches or threads ends the request. */
final class KeyedExchange implements AsyncListener {
  final HeldResponse response;
  private final KeyRule rule;
  private final KeyRun run;
  private final Runnable onSuccess;
  private final AtomicBoolean hasEnded = new AtomicBoolean();
  private final AtomicInteger asyncStarts = new AtomicInteger();

  KeyedExchange(KeyRule rule, KeyRun run, HeldResponse response, Runnable onSuccess) {
    this.rule = rule;
    this.run = run;
    this.response = response;
    this.onSuccess = onSuccess;
  }

  /** Runs the first dispatch, or one that continues an asynchronous request. */
  void dispatch(ServletRequest request, ServletResponse dispatched, FilterChain chain)
      throws IOException, ServletException {
    // Not `isAsyncStarted`, which another thread may already have made false again.
    int startsBefore = asyncStarts.get();
    try {
      chain.doFilter(request, dispatched);
    } catch (IOException | ServletException | RuntimeException | Error e) {
      // The exception passes, since outer filters and the error page may have a response for it.
      if (hasEnded.compareAndSet(false, true)) {
        run.breakOff(e);
      }
      throw e;
    }
    if (asyncStarts.get() == startsBefore) {
      complete();
    }
  }

  private void complete() throws IOException {
    if (hasEnded.compareAndSet(false, true)) {
      if (response.getStatus() / 100 == 2) {
        onSuccess.run();
      }
      KeyRun.Storage storage = run.complete(response.toReply());
      String detail =
          "The request has run, but its lease was over or its key was released. So its answer is"
              + " not stored.";
      if (storage == KeyRun.Storage.SUPERSEDED
          && response.replaceWith(Refusal.KEY_RUNNING.reply(rule, detail))) {
        return;
      } else if (storage != KeyRun.Storage.AS_INTENDED) {
        // The response is true all the same, and an error would make the client retry.
        response.setHeader(HeldResponse.STORED_HEADER, "false");
      }
    }
    response.release();
  }

  AsyncContext watch(AsyncContext context) {
    asyncStarts.incrementAndGet();
    context.addListener(this);
    return wrap(context);
  }

  /** Returns a context that stores and sends the response before it completes. */
  AsyncContext wrap(AsyncContext context) {
    InvocationHandler handler =
        (self, method, arguments) -> {
          if (method.getName().equals("complete")) {
            try {
              complete();
            } catch (IOException e) {
              Keys.LOG.log(Level.DEBUG, "the client has gone, and its response is stored", e);
            }
          }
          try {
            return method.invoke(context, arguments);
          } catch (InvocationTargetException e) {
            throw e.getCause();
          }
        };
    Class<?>[] types = {AsyncContext.class};
    return (AsyncContext) Proxy.newProxyInstance(types[0].getClassLoader(), types, handler);
  }

  /** The work may still run, so whatever the application responds now is not its outcome. */
  private void breakOff() throws IOException {
    if (hasEnded.compareAndSet(false, true)) {
      run.breakOff();
      response.resetBuffer();
      response.release();
    }
  }

  @Override
  public void onTimeout(AsyncEvent event) throws IOException {
    breakOff();
  }

  @Override
  public void onError(AsyncEvent event) throws IOException {
    breakOff();
  }

  @Override
  public void onComplete(AsyncEvent event) throws IOException {
    if (hasEnded.compareAndSet(false, true)) {
      Keys.LOG.log(
          Level.ERROR,
          "an asynchronous request has ended unseen, so its key's outcome is unknown: map the"
              + " IdempotencyFilter for ASYNC dispatches too");
      run.breakOff();
      response.release();
    }
  }

  @Override
  public void onStartAsync(AsyncEvent event) {
    // `watch` adds this listener for each start.
  }
}
