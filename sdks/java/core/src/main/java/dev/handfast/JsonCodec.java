package dev.handfast;

import java.lang.reflect.Type;

/**
 * Converts your objects to and from JSON: inputs, bodies, the data of messages, and outputs. It is
 * used by many threads at once, and throws {@link IllegalArgumentException} if a value does not
 * fit.
 */
public interface JsonCodec {
  /** Returns the JSON text of a value. */
  String write(Object value);

  /** Reads a JSON text as a type. Numbers must keep all their digits. */
  <T> T read(String json, Type type);

  /** Reads a JSON text as a class. */
  default <T> T read(String json, Class<T> type) {
    return read(json, (Type) type);
  }

  /**
   * Returns the codec with which a saga's functions read their values, and write those that this
   * codec would change. It keeps the offset of a time, and writes empty lists.
   */
  default JsonCodec lossless() {
    return this;
  }

  /**
   * Returns the default codec: Jackson 3 if it is on the class path, or else Jackson 2. Without
   * either, it knows only maps, lists, strings, numbers and booleans.
   */
  static JsonCodec detect() {
    return DefaultCodec.INSTANCE;
  }
}
