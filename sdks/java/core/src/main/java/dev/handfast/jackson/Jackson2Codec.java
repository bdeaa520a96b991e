package dev.handfast.jackson;

import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonInclude.Include;
import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.SerializationFeature;
import dev.handfast.JsonCodec;
import java.lang.reflect.Type;

/**
 * The codec for Jackson 2. It reads a fraction as a BigDecimal, and never cuts it to an integer.
 */
public final class Jackson2Codec implements JsonCodec {
  private final ObjectMapper mapper;
  private final ObjectReader reader;
  private volatile JsonCodec lossless;

  /** Uses the modules on the class path, writes times as text, and ignores unknown fields. */
  public Jackson2Codec() {
    this(
        new ObjectMapper()
            .findAndRegisterModules()
            .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
            .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES));
  }

  /** Uses your mapper, and does not change it. */
  public Jackson2Codec(ObjectMapper mapper) {
    this.mapper = mapper;
    this.reader =
        mapper
            .reader()
            .with(
                DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS,
                DeserializationFeature.FAIL_ON_TRAILING_TOKENS)
            .without(DeserializationFeature.ACCEPT_FLOAT_AS_INT);
  }

  @Override
  public JsonCodec lossless() {
    // Two threads may each make one, which does no harm.
    if (lossless == null) {
      var always = JsonInclude.Value.construct(Include.ALWAYS, Include.ALWAYS);
      try {
        ObjectMapper copy = mapper.copy().setDefaultPropertyInclusion(always);
        copy.disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE);
        lossless = new Jackson2Codec(copy);
      } catch (IllegalStateException e) {
        // The application's subclass of the mapper cannot be copied.
        lossless = this;
      }
    }
    return lossless;
  }

  @Override
  public String write(Object value) {
    try {
      return mapper.writeValueAsString(value);
    } catch (JsonProcessingException e) {
      throw new IllegalArgumentException(e.getOriginalMessage(), e);
    }
  }

  @Override
  public <T> T read(String json, Type type) {
    try {
      return reader.forType(type).readValue(json);
    } catch (JsonProcessingException e) {
      throw new IllegalArgumentException(e.getOriginalMessage(), e);
    }
  }
}
