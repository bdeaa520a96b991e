package dev.handfast.saga;

import dev.handfast.JsonCodec;
import dev.handfast.internal.Internals;
import dev.handfast.internal.barrier.Outputs;

/**
 * The JSON of a function's output. A loss is no error, because the function has done its work.
 *
 * @param isReadable whether the JSON can be read as the step's output type
 * @param loss says what the JSON leaves out or changes, without any value; or is null
 */
record EncodedOutput(String json, boolean isReadable, String loss) {
  /** Keeps the codec's usual form, unless a reader of the output needs the lossless one. */
  static EncodedOutput of(Object value, SagaFunction<?, ?> step, Definition definition) {
    boolean isRead = definition.isRead(step);
    boolean compares = isRead || !definition.hasWarnedOf(step.name);
    EncodedOutput usual = encode(value, step, definition.codec(), compares);
    if (usual.loss == null || (usual.isReadable && !isRead)) {
      return usual;
    }
    EncodedOutput whole = encode(value, step, definition.codec().lossless(), compares);
    return whole.isReadable ? whole : usual;
  }

  private static EncodedOutput encode(
      Object value, SagaFunction<?, ?> step, JsonCodec codec, boolean compares) {
    String json;
    try {
      json = Internals.get().plainJson(codec, value);
    } catch (RuntimeException e) {
      return new EncodedOutput(Outputs.OMITTED, false, "`" + step.name + "` has no JSON");
    }
    Object arriving;
    try {
      arriving = new CodecValues(codec).read(json, step.type);
    } catch (RuntimeException e) {
      return new EncodedOutput(json, false, "`" + step.name + "` cannot be read from its own JSON");
    }
    return new EncodedOutput(json, true, compares ? lossOf(value, arriving, step.name) : null);
  }

  private static String lossOf(Object value, Object arriving, String name) {
    try {
      String path = Difference.find(value, arriving, name);
      return path == null ? null : "`" + path + "` is left out or changed in JSON";
    } catch (RuntimeException e) {
      // A field that the codec skips may be a lazy collection whose session has ended.
      return "`" + name + "` has a part that cannot be compared with its JSON";
    }
  }
}
