package dev.handfast.spring;

import dev.handfast.Handfast;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Response;
import dev.handfast.internal.Timings;
import io.micrometer.core.instrument.Timer;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.Locale;
import java.util.concurrent.TimeUnit;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Makes the health indicator and the meters, if the application has Actuator or Micrometer. */
@AutoConfiguration(after = HandfastAutoConfiguration.class)
@ConditionalOnProperty(name = "handfast.enabled", matchIfMissing = true)
final class HandfastMonitoringAutoConfiguration {
  private static final String BOOT4_HEALTH =
      "org.springframework.boot.health.contributor.HealthIndicator";

  private HandfastMonitoringAutoConfiguration() {}

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = BOOT4_HEALTH)
  @ConditionalOnProperty(name = "management.health.handfast.enabled", matchIfMissing = true)
  static final class Boot4Health {
    @Bean
    @ConditionalOnBean(Handfast.class)
    @ConditionalOnMissingBean(name = "handfastHealthIndicator")
    static HealthIndicator handfastHealthIndicator(Handfast client) {
      return () -> {
        Response response = NodeLink.probe(client);
        return response.isSuccess()
            ? Health.up().build()
            : Health.down().withDetail("error", response.why()).build();
      };
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.boot.actuate.health.HealthIndicator")
  @ConditionalOnMissingClass(BOOT4_HEALTH)
  @ConditionalOnProperty(name = "management.health.handfast.enabled", matchIfMissing = true)
  static final class Boot3Health {
    @Bean
    @ConditionalOnBean(Handfast.class)
    @ConditionalOnMissingBean(name = "handfastHealthIndicator")
    static org.springframework.boot.actuate.health.HealthIndicator handfastHealthIndicator(
        Handfast client) {
      return () -> {
        Response response = NodeLink.probe(client);
        var health = new org.springframework.boot.actuate.health.Health.Builder();
        return response.isSuccess()
            ? health.up().build()
            : health.down().withDetail("error", response.why()).build();
      };
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "io.micrometer.core.instrument.binder.MeterBinder")
  static final class Meters {
    @Bean
    @ConditionalOnBean(Handfast.class)
    static MeterBinder handfastWorkMeters(Handfast client) {
      return registry ->
          Internals.get()
              .timings(client)
              .add(
                  (kind, nanos, tags) ->
                      timerOf(kind)
                          .tags(tags)
                          .register(registry)
                          .record(nanos, TimeUnit.NANOSECONDS));
    }

    private static Timer.Builder timerOf(Timings.Kind kind) {
      return switch (kind) {
        case STEP -> Timer.builder("handfast.steps").description("Calls of the functions of sagas");
        case EVENT -> Timer.builder("handfast.events").description("Calls of event handlers");
      };
    }

    @Bean
    @ConditionalOnBean(HandfastTransactionManager.class)
    static MeterBinder handfastMeters(HandfastTransactionManager manager) {
      return registry -> {
        for (String kind : new String[] {"local", "global", "joined"}) {
          for (Outcome outcome : Outcome.values()) {
            Timer timer =
                Timer.builder("handfast.transactions")
                    .description("Transactions, from their start to their outcome")
                    .tags("kind", kind, "outcome", outcome.name().toLowerCase(Locale.ROOT))
                    .register(registry);
            manager.observe(
                ended -> {
                  if (ended.outcome() == outcome && ended.branches().kind().equals(kind)) {
                    timer.record(ended.ageNanos(), TimeUnit.NANOSECONDS);
                  }
                });
          }
        }
      };
    }
  }
}
