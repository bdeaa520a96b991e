package dev.handfast.saga;

import java.io.Serializable;

/** A function of a saga that gets only its call, and has no output. */
@FunctionalInterface
public interface Effect<I> extends Serializable {
  void run(SagaCall<I> call) throws Exception;
}
