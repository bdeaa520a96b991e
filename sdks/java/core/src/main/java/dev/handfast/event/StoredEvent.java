package dev.handfast.event;

import dev.handfast.JsonCodec;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.lang.reflect.Type;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.Optional;

/** An event in the store. */
public final class StoredEvent {
  private final JsonObject fields;
  private final JsonCodec codec;

  StoredEvent(JsonObject fields, JsonCodec codec) {
    this.fields = fields;
    this.codec = codec;
  }

  /** Its number in the whole store, from 1. */
  public long position() {
    return fields.number(Wire.StoredEvent.POSITION);
  }

  public String stream() {
    return fields.text(Wire.StoredEvent.STREAM);
  }

  /** Its number in its stream, from 1. */
  public long version() {
    return fields.number(Wire.StoredEvent.VERSION);
  }

  public String type() {
    return fields.text(Wire.StoredEvent.TYPE);
  }

  /** When the node appended it. */
  public Instant appendedAt() {
    return Instant.ofEpochMilli(fields.number(Wire.StoredEvent.AT_MS));
  }

  /** When it happened, if it was appended with a time. */
  public Optional<OffsetDateTime> time() {
    return text(fields, Wire.StoredEvent.TIME).map(OffsetDateTime::parse);
  }

  /** The name that no other event has, if it was appended with one. */
  public Optional<String> id() {
    return text(fields, Wire.StoredEvent.ID);
  }

  public List<String> tags() {
    return fields.texts(Wire.StoredEvent.TAGS);
  }

  /** The version of its type's schema that the data has, or 0 if the type has no schema. */
  public int schemaVersion() {
    return (int) fields.number(Wire.StoredEvent.SCHEMA_VERSION);
  }

  /** The data, with all digits. It is null if there is none. */
  public <T> T data(Class<T> type) {
    return read(fields.get(Wire.StoredEvent.DATA), type);
  }

  /** The data as a generic type. */
  public <T> T data(Type type) {
    return read(fields.get(Wire.StoredEvent.DATA), type);
  }

  /** The metadata. It is null if there is none. */
  public <T> T metadata(Class<T> type) {
    return read(fields.get(Wire.StoredEvent.METADATA), type);
  }

  /** The personal data of a subject. It is empty if there is none, or the subject is forgotten. */
  public <T> Optional<T> personal(String subject, Class<T> type) {
    return Optional.ofNullable(fields.object(Wire.StoredEvent.PERSONAL))
        .map(bySubject -> bySubject.get(subject))
        .map(value -> read(value, type));
  }

  Optional<String> metadataText(String name) {
    return Optional.ofNullable(fields.object(Wire.StoredEvent.METADATA))
        .flatMap(found -> text(found, name));
  }

  private static Optional<String> text(JsonObject object, String name) {
    return Optional.of(object.text(name)).filter(text -> !text.isEmpty());
  }

  private <T> T read(Object tree, Type type) {
    return codec.lossless().read(Json.write(tree), type);
  }

  /** Shows no data. */
  @Override
  public String toString() {
    return type() + " at position " + position() + " in " + stream();
  }
}
