package dev.handfast.spring.worker;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Handfast;
import dev.handfast.PausedException;
import dev.handfast.Retry;
import dev.handfast.internal.Internals;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import dev.handfast.service.CallHook;
import dev.handfast.service.ErrorDescriber;
import dev.handfast.service.Refused;
import dev.handfast.test.HandfastNode;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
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
    final List<String> after = new CopyOnWriteArrayList<>();
    final List<String> hooked = new CopyOnWriteArrayList<>();

    String refuse() {
      throw new Refused("no such address");
    }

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
    CallHook hook(Mailer mailer) {
      return (call, next) -> {
        mailer.hooked.add(call.verb() + " " + call.step());
        next.run();
      };
    }

    @Bean
    ErrorDescriber describer() {
      return thrown -> "the letter is lost";
    }

    @Bean
    Saga<Letter> lose() {
      Saga<Letter> saga = Saga.of("lose", 1, Letter.class);
      saga.external("send", Integer.class, call -> Integer.parseInt("12 Elm Street"))
          .with(step -> step.compensation("easy").retry(Retry.create().attempts(1)));
      return saga;
    }

    @Bean
    Saga<Letter> welcome(Mailer mailer) {
      Saga<Letter> saga = Saga.of("welcome", 1, Letter.class);
      saga.external("send", String.class, call -> mailer.send(call.input(), call.key()));
      return saga;
    }

    @Bean
    Saga<Letter> bounce(Mailer mailer) {
      Saga<Letter> saga = Saga.of("bounce", 1, Letter.class);
      saga.external("send", String.class, call -> mailer.refuse())
          .undo(call -> mailer.after.add("undone"));
      saga.afterAbort("tell", call -> mailer.after.add("told"));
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

  private final SpringApplicationBuilder application =
      new SpringApplicationBuilder(Application.class)
          .resourceLoader(new DefaultResourceLoader(new WithoutDatabases()))
          .web(WebApplicationType.NONE)
          .registerShutdownHook(false)
          .properties(
              Map.<String, Object>of("spring.config.name", "worker", "NODE_URL", node.url()));

  @Test
  void aProgramThatClosesItsContextFirstFinishesDecidedRuns() {
    Mailer mailer;
    try (var context = application.run()) {
      mailer = context.getBean(Mailer.class);
      Saga<Letter> bounce = new Application().bounce(null);
      assertThrows(
          AbortedException.class,
          () -> bounce.submit(node.client(), "bounce-1", new Letter("x")).await());
    }
    assertEquals(List.of("undone", "told"), mailer.after);
    assertEquals(List.of("do send", "undo send", "do tell"), mailer.hooked);
  }

  @Test
  void aBeanDescribesTheExceptionsOfTheWorker() {
    try (var _ = application.run()) {
      Saga<Letter> lose = new Application().lose();
      PausedException paused =
          assertThrows(
              PausedException.class,
              () -> lose.submit(node.client(), "lose-1", new Letter("x")).await());
      assertTrue(paused.getMessage().contains("the letter is lost"), paused.getMessage());
    }
  }

  @Test
  void itStartsWithoutTheNodeUnlessThePropertyIsOff() {
    node.kill();
    try (var context = application.build().run()) {
      assertFalse(context.getBean(Worker.class).ended().isDone());
    }
    node.start();
    try (var context = application.build().run("--handfast.start-without-node=false")) {
      assertFalse(Internals.get().startsWithoutNode(context.getBean(Handfast.class)));
    }
  }

  @Test
  void aSagaBeanIsServedUntilTheContextCloses() throws InterruptedException, IOException {
    String address;
    try (var free = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"))) {
      address = "127.0.0.1:" + free.getLocalPort();
    }
    Run run;
    try (var context =
        application.run(
            "--handfast.worker.grace=1ms", "--handfast.worker.health-address=" + address)) {
      URI.create("http://" + address + "/livez").toURL().openStream().close();
      assertEquals(0, context.getBeanNamesForType(DataSource.class).length);
      Saga<Letter> welcome = new Application().welcome(null);
      run = welcome.submit(node.client(), "welcome-1", new Letter("erin"));
      context.getBean(Mailer.class).begun.await();
    }
    assertEquals("sent to erin", run.await().output("send", String.class));
  }
}
