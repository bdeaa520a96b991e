package dev.handfast;

import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/** A {@link Block} that returns a value. */
@FunctionalInterface
@NullMarked
public interface ValueBlock<T extends @Nullable Object> {
  /** Does the work. */
  T run(Transaction tx) throws Exception;
}
