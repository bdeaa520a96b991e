package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.internal.SagaInternals;

/** Loading this class gives {@link SagaInternals} its instance. */
final class InternalAccess extends SagaInternals {
  static {
    set(new InternalAccess());
  }

  @Override
  public Run pendingRun(Handfast client, String gid) {
    return new Run(client, gid, true);
  }

  @Override
  public <I> I readInput(Saga<I> saga, JsonCodec codec, Object tree) {
    return saga.inputType.cast(new InputMapping(codec).read(tree, new InputType(saga.inputType)));
  }
}
