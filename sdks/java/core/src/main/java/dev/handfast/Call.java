package dev.handfast;

import dev.handfast.internal.Wire;
import java.util.List;
import java.util.Map;

/**
 * A request to a service, statements for a database, or a command for a broker. It is immutable:
 * each method returns a copy.
 */
public final class Call extends Fields {
  private Call(Map<String, Object> fields) {
    super(fields);
  }

  /** A request, with the method and the path, such as {@code POST /charges}. */
  public static Call of(CharSequence route) {
    return new Call(Map.of(Wire.CallObject.CALL, text(route)));
  }

  /** Statements, which commit together. */
  public static Call sql(Sql... statements) {
    return new Call(Map.of(Wire.CallObject.SQL, List.of(statements)));
  }

  /** A command for a broker. */
  public static Call message(Message command) {
    return new Call(Map.of(Wire.CallObject.MESSAGE, command));
  }

  /** Adds a header. */
  public Call header(String name, CharSequence value) {
    return new Call(plusHeader(name, value));
  }

  /**
   * The body, as JSON. Its strings are text, and it can have a {@link Template} in place of any.
   */
  public Call body(Object body) {
    return new Call(plus(Wire.CallObject.BODY, new WithTemplates(body)));
  }

  /** What the service's responses to this call mean. */
  public Call responses(Responses rules) {
    return new Call(plus(Wire.CallObject.RESPONSES, rules));
  }
}
