package dev.handfast.spring.worker;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.test.HandfastNode;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.core.io.DefaultResourceLoader;

/** An application that is only a worker, without a web server or a database. */
@Timeout(300)
class WorkerApplicationTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  record Letter(String to) {}

  static final class Mailer {
    final CountDownLatch begun = new CountDownLatch(1);

    String send(Letter letter, String key) {
      begun.countDown();
      assertThrows(InterruptedException.class, new CountDownLatch(1)::await);
      return "sent to " + letter.to();
    }
  }

  @EnableAutoConfiguration
  static class Application {
    @Bean
    Mailer mailer() {
      return new Mailer();
    }

    @Bean
    Saga<Letter> welcome(Mailer mailer) {
      Saga<Letter> saga = Saga.of("welcome", 1, Letter.class);
      saga.external("send", String.class, call -> mailer.send(call.input(), call.key()));
      return saga;
    }
  }

  /** Hides the libraries of the other tests that would bring or need a database. */
  private static final class WithoutDatabases extends ClassLoader {
    WithoutDatabases() {
      super(WorkerApplicationTest.class.getClassLoader());
    }

    @Override
    protected Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
      if (name.matches("(org\\.(h2|flywaydb|hibernate|springframework\\.(data|orm)))\\..*")) {
        throw new ClassNotFoundException(name);
      }
      return super.loadClass(name, resolve);
    }
  }

  @Test
  void aSagaBeanIsServedUntilTheContextCloses() throws InterruptedException {
    var application =
        new SpringApplicationBuilder(Application.class)
            .resourceLoader(new DefaultResourceLoader(new WithoutDatabases()))
            .web(WebApplicationType.NONE)
            .registerShutdownHook(false)
            .properties(
                Map.<String, Object>of("spring.config.name", "worker", "NODE_URL", node.url()));
    Run run;
    try (var context = application.run("--handfast.worker.grace=1ms")) {
      assertEquals(0, context.getBeanNamesForType(DataSource.class).length);
      Saga<Letter> welcome = new Application().welcome(null);
      run = welcome.submit(node.client(), "welcome-1", new Letter("erin"));
      context.getBean(Mailer.class).begun.await();
    }
    assertEquals("sent to erin", run.await().output("send", String.class));
  }
}
