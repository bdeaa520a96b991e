package dev.handfast;

import dev.handfast.internal.Durations;
import dev.handfast.internal.Json;
import dev.handfast.internal.Wire;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Duration;
import java.time.ZonedDateTime;
import java.time.temporal.TemporalAccessor;
import java.util.Arrays;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;

/**
 * Writes the parts of a request as a JSON tree. That is a copy, so the application may change its
 * values afterwards.
 *
 * @param isDefinition whether it is for a saga that the node stores
 * @param readsTemplates whether the node reads templates in it, which it does not in an outbox row
 */
record Encoder(JsonCodec codec, boolean isDefinition, boolean readsTemplates) {
  Encoder(JsonCodec codec, boolean isDefinition) {
    this(codec, isDefinition, true);
  }

  Map<String, Object> encode(Fields part) {
    if (!isDefinition && part.fields.containsKey(Wire.Branch.ON_EXHAUSTED)) {
      throw new IllegalArgumentException(
          "onExhausted is only for the steps of a Saga: remove it, or declare a saga");
    }
    if (!isDefinition && part instanceof Branch && part.fields.containsKey(Wire.Branch.LIMIT)) {
      throw new IllegalArgumentException(
          "limit is only for the steps of a Saga: remove it, or declare a saga");
    }
    Map<String, Object> tree = new LinkedHashMap<>();
    part.fields.forEach(
        (name, value) -> {
          try {
            tree.put(name, value(value, part instanceof Call));
            if (isDefinition) {
              Values.checkFitsDouble(tree.get(name));
            }
          } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException(name + ": " + e.getMessage(), e.getCause());
          }
        });
    return tree;
  }

  private Object value(Object value, boolean isInCall) {
    if (value instanceof Fields part) {
      Map<String, Object> tree = encode(part);
      return part instanceof Call && tree.keySet().equals(Set.of(Wire.CallObject.CALL))
          ? tree.get(Wire.CallObject.CALL)
          : tree;
    } else if (value instanceof Duration duration) {
      if (duration.isNegative()) {
        throw new IllegalArgumentException("a duration cannot be negative");
      }
      return Durations.wholeMillis(duration);
    } else if (value instanceof Sql statement) {
      return statement(statement, isInCall);
    } else if (value instanceof List<?> items) {
      return items.stream().map(item -> value(item, isInCall)).toList();
    } else if (value instanceof Fields.EventData data) {
      return eventData(Values.wholeTree(codec, data.value()));
    } else if (value instanceof Fields.WithTemplates wrapped) {
      return exact(wrapped.value(), readsTemplates);
    } else if (value instanceof Fields.WithTemplatesInSagas wrapped) {
      return exact(wrapped.value(), isDefinition);
    }
    return exact(value, false);
  }

  /** For a plain append, in which nothing is a template. It has only an id that it was given. */
  Map<String, Object> encodePlain(NewEvent event) {
    Map<String, Object> tree = new LinkedHashMap<>();
    event.fields.forEach(
        (name, value) ->
            tree.put(
                name,
                value instanceof Fields.EventData data
                    ? sorted(Json.parse(Values.wholeJson(codec, data.value())))
                    : value(value, false)));
    return tree;
  }

  /** The node compares a repeated event's text, and each JVM has its own order for a Map.of. */
  private static Object sorted(Object tree) {
    if (tree instanceof Map<?, ?> map) {
      Map<Object, Object> fields = new TreeMap<>();
      map.forEach((key, item) -> fields.put(key, sorted(item)));
      return fields;
    }
    return tree instanceof List<?> items ? items.stream().map(Encoder::sorted).toList() : tree;
  }

  /** The node keeps all digits of an event's numbers, except in a definition. */
  private Object eventData(Object tree) {
    if (tree instanceof List<?> items) {
      return items.stream().map(this::eventData).toList();
    } else if (tree instanceof Map<?, ?> map) {
      Map<Object, Object> fields = new TreeMap<>();
      map.forEach((key, item) -> fields.put(Values.exact(key, false), eventData(item)));
      return fields;
    } else if (tree instanceof String text
        && text.startsWith(Template.MARK)
        && Template.wholeExpression(text.substring(Template.MARK.length())) == null) {
      throw new IllegalArgumentException("a template must be one whole value, such as {{pay.id}}");
    }
    return tree instanceof Number && !isDefinition ? tree : Values.exact(tree, true);
  }

  private Object exact(Object value, boolean hasTemplates) {
    return Values.exact(Values.treeOf(value, codec::write), hasTemplates);
  }

  private List<Object> statement(Sql statement, boolean isInCall) {
    List<Object> args = statement.args.stream().map(arg -> argument(arg, isInCall)).toList();
    if (!statement.options.isEmpty()) {
      return List.of(statement.text, args, statement.options);
    }
    return args.isEmpty() ? List.of(statement.text) : List.of(statement.text, args);
  }

  private Object argument(Object arg, boolean isInCall) {
    if (!readsTemplates) {
      return plainArgument(arg);
    } else if (arg instanceof Template template) {
      String expression = Template.wholeExpression(template.toString());
      if (expression == null) {
        throw new IllegalArgumentException(
            "a template must be one whole value, such as {{pay.id}}");
      }
      return Map.of("output", expression);
    }
    Object value = plainArgument(arg);
    if (value instanceof String text && isDefinition) {
      return Template.escape(text);
    } else if (value instanceof String text && isInCall && Template.wholeExpression(text) != null) {
      // The node refuses a parameter of a step that looks like a template.
      return Map.of("text", text);
    }
    return value;
  }

  private Object plainArgument(Object arg) {
    if (arg instanceof BigDecimal number) {
      // Its exponent alone could ask for gigabytes of zeros.
      return Math.abs((long) number.scale()) > 1000 ? number.toString() : number.toPlainString();
    } else if (arg instanceof ZonedDateTime time) {
      return time.toOffsetDateTime().toString();
    } else if (arg instanceof BigInteger || arg instanceof TemporalAccessor) {
      return arg.toString();
    } else if (arg instanceof Enum<?> constant) {
      return constant.name();
    } else if (arg instanceof Object[] items) {
      return plainArgument(Arrays.asList(items));
    } else if (arg instanceof Collection<?> items) {
      return items.stream().map(this::plainArgument).toList();
    } else if (arg == null
        || arg instanceof CharSequence
        || arg instanceof Number
        || arg instanceof Boolean
        || arg instanceof UUID) {
      return exact(arg, false);
    }
    // The node would read an object as a template, and a codec writes bytes and dates as it likes.
    throw new IllegalArgumentException(
        "an argument cannot be a " + arg.getClass().getTypeName() + ": send its text");
  }
}
