package dev.handfast.service;

import org.jspecify.annotations.NullMarked;

/**
 * Runs around each call of a function, for tracing and error reporting. It cannot change the
 * result: an exception that it swallows still counts, and its own is only logged.
 */
@NullMarked
@FunctionalInterface
public interface CallHook {
  /** Must run {@code next} once, on this thread. Otherwise the attempt fails. */
  void around(CallInfo call, Next next) throws Exception;

  /** The application's function. */
  @FunctionalInterface
  interface Next {
    /** Throws the function's own exception, also a {@link Refused}. */
    void run() throws Exception;
  }
}
