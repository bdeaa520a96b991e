package dev.handfast;

import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** An immutable part of a request, which holds its fields under their names in the HTTP API. */
abstract class Fields {
  /** A value in which the node reads templates. */
  record WithTemplates(Object value) {}

  /** A value in which the node reads templates only if it is in a saga's definition. */
  record WithTemplatesInSagas(Object value) {}

  /** JSON that the node stores as it is, apart from strings that are exactly one template. */
  record EventData(Object value) {
    EventData {
      Objects.requireNonNull(value, "leave a value out instead of giving null");
    }
  }

  final Map<String, Object> fields;

  Fields(Map<String, Object> fields) {
    this.fields = fields;
  }

  /** A copy of the fields, with one more. */
  final Map<String, Object> plus(String name, Object value) {
    Map<String, Object> copy = new LinkedHashMap<>(fields);
    copy.put(name, Objects.requireNonNull(value, name));
    return copy;
  }

  final Map<String, Object> plusHeader(String name, CharSequence value) {
    Map<Object, Object> headers = new LinkedHashMap<>();
    if (fields.get(Wire.CallObject.HEADERS) instanceof WithTemplates earlier) {
      headers.putAll((Map<?, ?>) earlier.value());
    }
    headers.put(name, Objects.requireNonNull(value, name));
    return plus(Wire.CallObject.HEADERS, new WithTemplates(headers));
  }

  /** Null becomes the empty text, for which the node leaves the label out. */
  final Map<String, Object> plusLabel(String name, String text) {
    Map<Object, Object> labels =
        new LinkedHashMap<>(
            (Map<?, ?>) fields.getOrDefault(Wire.BeginTransaction.LABELS, Map.of()));
    labels.put(Objects.requireNonNull(name, "name"), Objects.requireNonNullElse(text, ""));
    return plus(Wire.BeginTransaction.LABELS, labels);
  }

  static WithTemplates text(CharSequence text) {
    return new WithTemplates(Objects.requireNonNull(text));
  }

  final Duration duration(String name, Duration byDefault) {
    return (Duration) fields.getOrDefault(name, byDefault);
  }

  final <T> List<T> list(String name, Class<T> type) {
    return ((List<?>) fields.getOrDefault(name, List.of())).stream().map(type::cast).toList();
  }
}
