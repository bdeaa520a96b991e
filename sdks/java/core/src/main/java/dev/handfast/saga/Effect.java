package dev.handfast.saga;

/** A function of a saga that gets only its call, and has no output. */
@FunctionalInterface
public interface Effect<I> {
  void run(SagaCall<I> call) throws Exception;
}
