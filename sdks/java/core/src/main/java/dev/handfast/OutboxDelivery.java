package dev.handfast;

import dev.handfast.internal.Wire;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;

/**
 * A delivery with options, for {@link WithCommit#deliver(OutboxDelivery)}. It is immutable: each
 * method returns a copy.
 */
public final class OutboxDelivery extends Fields {
  final String resource;

  private OutboxDelivery(String resource, Map<String, Object> fields) {
    super(fields);
    this.resource = resource;
  }

  /** A message for a service or a broker. */
  public static OutboxDelivery of(String resource, Message message) {
    return new OutboxDelivery(resource, Map.of(Wire.Branch.MESSAGE, message));
  }

  /** A call of a service. */
  public static OutboxDelivery of(String resource, Call call) {
    return new OutboxDelivery(resource, Map.of(Wire.Branch.DO, call));
  }

  /** The name of the delivery's transaction. Without one, the node makes one from the row's id. */
  public OutboxDelivery gid(String gid) {
    return new OutboxDelivery(resource, plus(Wire.BeginTransaction.GID, gid));
  }

  /** Deliveries with the same key to the same resource arrive in the order of their rows. */
  public OutboxDelivery orderKey(String key) {
    return new OutboxDelivery(resource, plus(Wire.Branch.ORDER_KEY, key));
  }

  /** How long after the row's insertion it is sent. */
  public OutboxDelivery delay(Duration time) {
    return new OutboxDelivery(resource, plus(Wire.Branch.DELAY_MS, time));
  }

  /** When it is sent. */
  public OutboxDelivery until(Instant time) {
    return new OutboxDelivery(resource, plus(Wire.Branch.UNTIL, time.toString()));
  }

  /** The schedule of the calls. */
  public OutboxDelivery retry(Retry schedule) {
    return new OutboxDelivery(resource, plus(Wire.Branch.RETRY, schedule));
  }

  /** What the service's responses mean. */
  public OutboxDelivery responses(Responses rules) {
    return new OutboxDelivery(resource, plus(Wire.Branch.RESPONSES, rules));
  }

  /** See {@link Request#label}. */
  public OutboxDelivery label(String name, String text) {
    return new OutboxDelivery(resource, plusLabel(name, text));
  }
}
