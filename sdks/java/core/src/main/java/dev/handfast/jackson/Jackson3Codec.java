package dev.handfast.jackson;

import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonInclude.Include;
import dev.handfast.JsonCodec;
import java.lang.reflect.Type;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.ObjectReader;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.json.JsonMapper;

/**
 * The codec for Jackson 3. It reads a fraction as a BigDecimal, and never cuts it to an integer.
 */
public final class Jackson3Codec implements JsonCodec {
  private final ObjectMapper mapper;
  private final ObjectReader reader;
  private volatile JsonCodec lossless;

  /** Uses the modules on the class path. */
  public Jackson3Codec() {
    this(JsonMapper.builder().findAndAddModules().build());
  }

  /** Uses your mapper, and does not change it. */
  public Jackson3Codec(ObjectMapper mapper) {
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
      var copy = mapper.rebuild();
      copy.changeDefaultPropertyInclusion(usual -> always);
      copy.disable(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE);
      lossless = new Jackson3Codec(copy.build());
    }
    return lossless;
  }

  @Override
  public String write(Object value) {
    try {
      return mapper.writeValueAsString(value);
    } catch (JacksonException e) {
      throw new IllegalArgumentException(e.getOriginalMessage(), e);
    }
  }

  @Override
  public <T> T read(String json, Type type) {
    try {
      return reader.forType(mapper.constructType(type)).readValue(json);
    } catch (JacksonException e) {
      throw new IllegalArgumentException(e.getOriginalMessage(), e);
    }
  }
}
