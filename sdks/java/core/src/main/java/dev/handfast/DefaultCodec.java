package dev.handfast;

import dev.handfast.internal.Internals;
import dev.handfast.jackson.Jackson2Codec;
import dev.handfast.jackson.Jackson3Codec;
import java.lang.reflect.Type;

/** Chooses a codec at the first use, because Jackson is slow to load. */
enum DefaultCodec implements JsonCodec {
  INSTANCE;

  private static final class Chosen {
    static final JsonCodec CODEC = choose();

    private static JsonCodec choose() {
      if (Internals.hasClass("tools.jackson.databind.ObjectMapper")) {
        return new Jackson3Codec();
      }
      return Internals.hasClass("com.fasterxml.jackson.databind.ObjectMapper")
          ? new Jackson2Codec()
          : new PlainCodec();
    }
  }

  @Override
  public JsonCodec lossless() {
    return Chosen.CODEC.lossless();
  }

  @Override
  public String write(Object value) {
    return Chosen.CODEC.write(value);
  }

  @Override
  public <T> T read(String json, Type type) {
    return Chosen.CODEC.read(json, type);
  }
}
