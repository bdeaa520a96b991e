package dev.handfast.conformance;

import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Message;
import dev.handfast.NewEvent;
import dev.handfast.Responses;
import dev.handfast.Retry;
import dev.handfast.Sql;
import dev.handfast.Template;
import dev.handfast.internal.JsonObject;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Builds the SDK's types from a branch of the API, so that the SDK has to write it again.
 *
 * @param isLiteral whether strings with braces stay text
 */
record Branches(boolean isLiteral) {
  // The other methods have the field's name in camel case, without its unit.
  private static final Map<String, String> METHODS =
      Map.of("do", "action", "if", "onlyIf", "try", "reserve");
  private static final Pattern DURATION = Pattern.compile("([0-9]+)(ms|s|m|h|d)?");

  Branch branch(JsonObject fields) {
    String name = fields.text("name");
    String resource = fields.text("resource");
    if (fields.get("events") != null) {
      NewEvent[] events =
          fields.objects("events").stream()
              .map(event -> EventCommands.event(event.text("stream"), event))
              .toArray(NewEvent[]::new);
      return Branch.events(name, events);
    }
    Branch branch =
        switch (fields.text("kind")) {
          case "step" -> Branch.step(name, resource);
          case "deliver" -> Branch.delivery(name, resource);
          case "wait" ->
              resource.isEmpty() ? Branch.waiting(name) : Branch.waiting(name).resource(resource);
          default -> Branch.prepare(name, resource);
        };
    return fill(branch, fields, Set.of("name", "resource", "kind"));
  }

  /** Calls the part's method for each field but the skipped ones. */
  <T> T fill(T empty, JsonObject fields, Set<String> skipped) {
    T part = empty;
    for (Map.Entry<String, Object> field : fields.map().entrySet()) {
      if (!skipped.contains(field.getKey())) {
        part = set(part, field.getKey(), field.getValue());
      }
    }
    return part;
  }

  @SuppressWarnings("unchecked")
  private <T> T set(T part, String field, Object value) {
    JsonObject inner = JsonObject.of(value);
    if (field.equals("require") && inner != null) {
      return (T) ((Branch) part).require(inner.text("that"), inner.text("reason"));
    } else if (field.equals("until")) {
      return (T) ((Branch) part).until(Template.of((String) value));
    } else if (value.equals(false)) {
      return part;
    }
    String words = METHODS.getOrDefault(field, field).replaceFirst("_ms$", "").replace("_", "");
    Method method =
        Arrays.stream(part.getClass().getMethods())
            .filter(it -> it.getName().equalsIgnoreCase(words) && it.getParameterCount() < 2)
            // Such a method has a twin that takes the text, and the order of methods is undefined.
            .filter(it -> Arrays.stream(it.getParameterTypes()).noneMatch(Class::isEnum))
            .findFirst()
            .orElseThrow();
    try {
      return (T)
          method.invoke(
              part,
              Arrays.stream(method.getParameterTypes())
                  .map(type -> convert(value, type))
                  .toArray());
    } catch (ReflectiveOperationException e) {
      throw new IllegalArgumentException(field, e);
    }
  }

  private Object convert(Object value, Class<?> type) {
    JsonObject fields = JsonObject.of(value);
    if (type.isArray()) {
      Class<?> item = type.getComponentType();
      return ((List<?>) value)
          .stream()
              .map(it -> convert(it, item))
              .toArray(size -> (Object[]) java.lang.reflect.Array.newInstance(item, size));
    }
    return switch (type.getSimpleName()) {
      case "String" -> value;
      case "int" -> ((Long) value).intValue();
      case "Duration" -> duration(value.toString());
      case "Sql" -> sql((List<?>) value);
      case "Call" -> fields == null ? Call.of(text(value)) : call(fields);
      case "Message" -> fill(Message.of(text(fields.get("type"))), fields, Set.of("type"));
      case "Retry" -> fill(Retry.create(), fields, Set.of());
      case "Responses" -> fill(Responses.create(), fields, Set.of());
      default -> withTemplates(value);
    };
  }

  private Call call(JsonObject fields) {
    if (fields.get("sql") != null) {
      return Call.sql((Sql[]) convert(fields.get("sql"), Sql[].class));
    }
    return fill(Call.of(text(fields.get("call"))), fields, Set.of("call"));
  }

  private Sql sql(List<?> parts) {
    Object[] args =
        parts.size() > 1 ? ((List<?>) withTemplates(parts.get(1))).toArray() : new Object[0];
    Sql sql = Sql.of((String) parts.get(0), args);
    JsonObject options = parts.size() > 2 ? JsonObject.of(parts.get(2)) : new JsonObject(Map.of());
    sql = options.get("rows") == null ? sql : sql.rows(options.number("rows"));
    return options.flag("returns") ? sql.returns() : sql;
  }

  private static Duration duration(String text) {
    Matcher parts = DURATION.matcher(text);
    if (!parts.matches()) {
      throw new IllegalArgumentException(text + " is no duration");
    }
    Map<String, Long> units =
        Map.of("ms", 1L, "s", 1000L, "m", 60_000L, "h", 3_600_000L, "d", 86_400_000L);
    return Duration.ofMillis(
        Long.parseLong(parts.group(1))
            * units.get(Objects.requireNonNullElse(parts.group(2), "ms")));
  }

  private CharSequence text(Object value) {
    return (CharSequence) withTemplates(value);
  }

  /** Marks the strings that the API would read as templates. */
  Object withTemplates(Object value) {
    if (value instanceof String text && !isLiteral && text.contains("{{")) {
      return Template.of(text);
    } else if (value instanceof List<?> items) {
      return items.stream().map(this::withTemplates).toList();
    } else if (value instanceof Map<?, ?> map) {
      Map<Object, Object> copy = new LinkedHashMap<>();
      map.forEach((key, item) -> copy.put(key, withTemplates(item)));
      return copy;
    }
    return value;
  }
}
