package dev.handfast.spring;

import dev.handfast.JsonCodec;
import dev.handfast.jackson.Jackson2Codec;
import dev.handfast.jackson.Jackson3Codec;
import java.util.Optional;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.annotation.Order;

/** Makes the JsonCodec bean. */
@Configuration(proxyBeanMethods = false)
final class CodecConfiguration {
  @Bean
  @ConditionalOnMissingBean
  static JsonCodec handfastCodec(ObjectProvider<MapperCodec> mappers) {
    return mappers
        .orderedStream()
        .flatMap(mapper -> mapper.find().stream())
        .findFirst()
        .orElseGet(JsonCodec::detect);
  }

  /** Finds the application's mapper of one version of Jackson, so that its settings apply. */
  interface MapperCodec {
    Optional<JsonCodec> find();
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "tools.jackson.databind.ObjectMapper")
  static final class Jackson3 {
    @Bean
    @Order(1)
    static MapperCodec handfastJackson3(
        ObjectProvider<tools.jackson.databind.json.JsonMapper> mapper) {
      return () -> Optional.ofNullable(mapper.getIfUnique()).map(Jackson3Codec::new);
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "com.fasterxml.jackson.databind.ObjectMapper")
  static final class Jackson2 {
    @Bean
    @Order(2)
    static MapperCodec handfastJackson2(
        ObjectProvider<com.fasterxml.jackson.databind.ObjectMapper> mapper) {
      return () -> Optional.ofNullable(mapper.getIfUnique()).map(Jackson2Codec::new);
    }
  }
}
