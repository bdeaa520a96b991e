package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.micrometer.core.instrument.binder.MeterBinder;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.util.List;
import java.util.Locale;
import org.junit.jupiter.api.Test;
import org.springframework.util.ReflectionUtils;

class MonitoringTest extends ShopTestBase {
  /** The indicator's type differs between Boot 3 and 4. */
  @Test
  void theHealthIndicatorAsksTheNode() {
    Object indicator = beans.getBean("handfastHealthIndicator");
    var method = ReflectionUtils.findMethod(indicator.getClass().getInterfaces()[0], "health");
    String health = ReflectionUtils.invokeMethod(method, indicator).toString();
    assertTrue(health.toUpperCase(Locale.ROOT).startsWith("UP"), health);
    assertEquals(List.of("/healthz"), shop.proxy.paths);
  }

  @Test
  void transactionsAreCountedByKindAndOutcome() throws Exception {
    var registry = new SimpleMeterRegistry();
    beans.getBean("handfastMeters", MeterBinder.class).bindTo(registry);
    in.required(this::debit);
    rolledBack(this::buy);
    List<String> counted =
        registry.get("handfast.transactions").timers().stream()
            .filter(timer -> timer.count() > 0)
            .map(timer -> timer.getId().getTag("kind") + " " + timer.getId().getTag("outcome"))
            .sorted()
            .toList();
    assertEquals(List.of("global rolled_back", "local committed"), counted);
  }
}
