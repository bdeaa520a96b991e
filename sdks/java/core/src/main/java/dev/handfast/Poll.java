package dev.handfast;

import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.Map;

/**
 * Asks for the result of a job that a step has started. It is immutable: each method returns a
 * copy.
 */
public final class Poll extends Fields {
  private Poll(Map<String, Object> fields) {
    super(fields);
  }

  /** Asks with this method and path. */
  public static Poll of(CharSequence route) {
    return new Poll(Map.of(Wire.Poll.CALL, text(route)));
  }

  /** Asks at the location that the step's response names. */
  public static Poll create() {
    return new Poll(Map.of());
  }

  /** The pause between two requests. */
  public Poll every(Duration pause) {
    return new Poll(plus(Wire.Poll.EVERY_MS, pause));
  }

  /** How long the job may take. */
  public Poll within(Duration time) {
    return new Poll(plus(Wire.Poll.WITHIN_MS, time));
  }

  /** What the responses mean. */
  public Poll responses(Responses rules) {
    return new Poll(plus(Wire.Poll.RESPONSES, rules));
  }
}
