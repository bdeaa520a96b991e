package dev.handfast.spring;

import dev.handfast.JoinCall;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Function;

/**
 * A thread that invokes an HTTP client's method in a transaction. A circuit breaker sends the
 * request from another thread, which may begin calls in that transaction for as long as the caller
 * waits.
 */
final class WaitingCaller {
  private static final ThreadLocal<WaitingCaller> CURRENT = new ThreadLocal<>();

  private final Thread caller = Thread.currentThread();
  private final Function<String, JoinCall> callFactory;
  private final ReentrantLock lock = new ReentrantLock();
  private final List<JoinCall> runningCalls = new ArrayList<>();
  private boolean hasEnded;

  interface Invocation {
    Object proceed() throws Throwable;
  }

  WaitingCaller(Function<String, JoinCall> callFactory) {
    this.callFactory = callFactory;
  }

  /** Returns the function that begins a call for an HTTP method, or null without a transaction. */
  static Function<String, JoinCall> callFactory(HandfastTransactionManager manager) {
    ManagedTransaction transaction = manager.active();
    if (transaction != null) {
      return method -> transaction.global().call(method);
    }
    WaitingCaller waiting = CURRENT.get();
    return waiting == null ? null : waiting::beginCall;
  }

  private JoinCall beginCall(String method) {
    lock.lock();
    try {
      if (hasEnded) {
        throw new IllegalStateException(
            "The request was not sent, because the caller's transaction no longer waits for it");
      }
      JoinCall call = callFactory.apply(method);
      runningCalls.add(call);
      return call;
    } finally {
      lock.unlock();
    }
  }

  /** Runs the circuit breaker, on the caller's thread. */
  Object waitFor(Invocation breaker) throws Throwable {
    try {
      return breaker.proceed();
    } finally {
      end();
    }
  }

  /** Runs the request inside the circuit breaker, on any thread. */
  Object run(Invocation request) throws Throwable {
    if (Thread.currentThread() == caller) {
      return request.proceed();
    }
    WaitingCaller outer = CURRENT.get();
    CURRENT.set(this);
    try {
      return request.proceed();
    } finally {
      CURRENT.set(outer);
      // A circuit breaker interrupts the thread whose result it has replaced with a fallback's.
      if (!Thread.currentThread().isInterrupted()) {
        lock.lock();
        runningCalls.clear();
        lock.unlock();
      }
    }
  }

  /** A late response must not commit work that the caller takes for failed. */
  private void end() {
    lock.lock();
    try {
      hasEnded = true;
      for (JoinCall call : runningCalls) {
        call.failed(new TimeoutException("the circuit breaker has stopped waiting for it"));
      }
    } finally {
      lock.unlock();
    }
  }
}
