package dev.handfast;

import dev.handfast.internal.Wire;
import java.util.Map;

/** A CloudEvent, unless its format says otherwise. It is immutable: each method returns a copy. */
public final class Message extends Fields {
  private Message(Map<String, Object> fields) {
    super(fields);
  }

  /** A message of a type, such as {@code OrderPaid}. */
  public static Message of(CharSequence type) {
    return new Message(Map.of(Wire.Message.TYPE, text(type)));
  }

  /** A message without a type, for a format that needs none. */
  public static Message create() {
    return new Message(Map.of());
  }

  /**
   * The data, as JSON. Its strings are text, and it can have a {@link Template} in place of any.
   */
  public Message data(Object data) {
    return new Message(plus(Wire.Message.DATA, new WithTemplates(data)));
  }

  /** What the message is about. */
  public Message subject(CharSequence subject) {
    return new Message(plus(Wire.Message.SUBJECT, text(subject)));
  }

  /** The path at a service. */
  public Message path(CharSequence path) {
    return new Message(plus(Wire.Message.PATH, text(path)));
  }

  /** The topic, subject or queue at a broker. */
  public Message to(CharSequence destination) {
    return new Message(plus(Wire.Message.TO, text(destination)));
  }

  /** The key at a broker. */
  public Message key(CharSequence key) {
    return new Message(plus(Wire.Message.KEY, text(key)));
  }

  /** Adds a header. */
  public Message header(String name, CharSequence value) {
    return new Message(plusHeader(name, value));
  }

  /** How the message is written. */
  public Message format(String format) {
    return new Message(plus(Wire.Message.FORMAT, format));
  }

  /** The id that related messages share. */
  public Message correlationId(CharSequence id) {
    return new Message(plus(Wire.Message.CORRELATIONID, text(id)));
  }

  /** The id of the message that has caused this one. */
  public Message causationId(CharSequence id) {
    return new Message(plus(Wire.Message.CAUSATIONID, text(id)));
  }
}
