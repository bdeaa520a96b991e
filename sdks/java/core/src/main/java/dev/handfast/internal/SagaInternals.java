package dev.handfast.internal;

import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;

/** Is {@link Internals} for the package of sagas. */
public abstract class SagaInternals {
  private static volatile SagaInternals instance;

  protected SagaInternals() {}

  public static SagaInternals get() {
    if (instance == null) {
      try {
        Class.forName("dev.handfast.saga.InternalAccess");
      } catch (ClassNotFoundException e) {
        throw new IllegalStateException("the jar is incomplete", e);
      }
    }
    return instance;
  }

  protected static void set(SagaInternals value) {
    instance = value;
  }

  /** The handle of a run whose start may still be in an outbox table. */
  public abstract Run pendingRun(Handfast client, String gid);

  /** Converts a JSON tree to the input that the saga's functions get. */
  public abstract <I> I readInput(Saga<I> saga, JsonCodec codec, Object tree);
}
