package dev.handfast;

import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/** The work of {@link Handfast#outsideTransaction(OutsideWork)}. */
@NullMarked
@FunctionalInterface
public interface OutsideWork<E extends Exception> {
  void run() throws E;

  /** Work that returns a value. */
  @FunctionalInterface
  interface WithValue<T extends @Nullable Object, E extends Exception> {
    T run() throws E;
  }
}
