package dev.handfast;

import dev.handfast.internal.Wire;
import java.util.List;
import java.util.Map;

/**
 * The rules for a service's responses. A rule is a status, or an expression. It is immutable: each
 * method returns a copy.
 */
public final class Responses extends Fields {
  private Responses(Map<String, Object> fields) {
    super(fields);
  }

  /** The node's default rules. */
  public static Responses create() {
    return new Responses(Map.of());
  }

  /** The call has succeeded. */
  public Responses done(Object... rules) {
    return new Responses(plus(Wire.Responses.DONE, List.of(rules)));
  }

  /** The service has refused. */
  public Responses refused(Object... rules) {
    return new Responses(plus(Wire.Responses.REFUSED, List.of(rules)));
  }

  /** The call must be repeated. */
  public Responses retry(Object... rules) {
    return new Responses(plus(Wire.Responses.RETRY, List.of(rules)));
  }

  /** The service is still at work. */
  public Responses inProgress(Object... rules) {
    return new Responses(plus(Wire.Responses.IN_PROGRESS, List.of(rules)));
  }
}
