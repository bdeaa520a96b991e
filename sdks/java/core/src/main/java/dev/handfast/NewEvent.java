package dev.handfast;

import dev.handfast.internal.Wire;
import java.time.OffsetDateTime;
import java.time.format.DateTimeFormatter;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.stream.Stream;

/**
 * An event to append. It is immutable: each method returns a copy. In a saga's definition, its
 * stream, id and tags can be {@link Template}s.
 */
public final class NewEvent extends Fields {
  private String generatedId;

  private NewEvent(Map<String, Object> fields) {
    super(fields);
  }

  /** An event of a stream, such as {@code order-42}, and a type, such as {@code OrderPaid}. */
  public static NewEvent of(CharSequence stream, String type) {
    return new NewEvent(
        Map.of(
            Wire.NewEvent.STREAM,
            nameOf(stream),
            Wire.NewEvent.TYPE,
            Objects.requireNonNull(type)));
  }

  /**
   * The data, as JSON. In a branch, a {@link Template} such as <code>{{pay.id}}</code> can stand
   * for a whole value.
   */
  public NewEvent data(Object data) {
    return new NewEvent(plus(Wire.NewEvent.DATA, new EventData(data)));
  }

  /** JSON about the event itself, such as its {@code correlationid}. */
  public NewEvent metadata(Object metadata) {
    return new NewEvent(plus(Wire.NewEvent.METADATA, new EventData(metadata)));
  }

  /**
   * A name that no other event has. Without it, each object gets a random id at its first plain
   * append, and each transaction gives the event an id of its own.
   */
  public NewEvent id(CharSequence id) {
    return new NewEvent(plus(Wire.NewEvent.ID, nameOf(id)));
  }

  /** What the event is about, such as {@code customer:7}. */
  public NewEvent tags(CharSequence... tags) {
    return new NewEvent(plus(Wire.NewEvent.TAGS, Stream.of(tags).map(NewEvent::nameOf).toList()));
  }

  /** Data that can be forgotten, by subject. Only a plain append takes it. */
  public NewEvent personal(Map<String, ?> bySubject) {
    return new NewEvent(plus(Wire.NewEvent.PERSONAL, new EventData(bySubject)));
  }

  /** The version of the type's schema in which the data is written. The default is the latest. */
  public NewEvent schemaVersion(int version) {
    return new NewEvent(plus(Wire.NewEvent.SCHEMA_VERSION, version));
  }

  /** When it happened, if that was not at its append. */
  public NewEvent time(OffsetDateTime time) {
    return new NewEvent(
        plus(Wire.NewEvent.TIME, DateTimeFormatter.ISO_OFFSET_DATE_TIME.format(time)));
  }

  static WithTemplatesInSagas nameOf(CharSequence text) {
    return new WithTemplatesInSagas(Objects.requireNonNull(text));
  }

  /** It is the same in each append of this object, which makes that safe to repeat. */
  synchronized String generatedId() {
    if (generatedId == null) {
      generatedId = UUID.randomUUID().toString();
    }
    return generatedId;
  }
}
