package booking;

import dev.handfast.idempotency.KeyRule;
import java.time.Duration;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/** The ticket office. The profile {@code app} serves its API, and {@code worker} does its work. */
@SpringBootApplication(proxyBeanMethods = false)
public class Application {
  public static void main(String[] args) {
    SpringApplication.run(Application.class, args);
  }

  /** Saving a booking is safe to repeat, so it may run after a failure, and without the node. */
  @Bean
  KeyRule bookingKeys() {
    return KeyRule.of("POST /bookings")
        .keyRequired()
        .runIfUnknown()
        .runWithoutStore()
        .retry(500, 503)
        .lease(Duration.ofSeconds(5));
  }
}
