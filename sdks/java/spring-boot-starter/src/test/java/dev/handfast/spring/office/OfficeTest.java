package dev.handfast.spring.office;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Handfast;
import dev.handfast.PausedException;
import dev.handfast.Retry;
import dev.handfast.WithCommit;
import dev.handfast.event.ConsumerGroup;
import dev.handfast.event.EventFilter;
import dev.handfast.event.GroupWorker;
import dev.handfast.event.ReadModel;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.service.Refused;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.office.Office.Booking;
import dev.handfast.test.HandfastNode;
import dev.handfast.test.spring.HandfastTest;
import io.micrometer.core.instrument.binder.MeterBinder;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.test.context.SpringBootTest;

@SpringBootTest
@HandfastTest(resources = "shop=${shop.address}", settings = "resources.shop.outbox=true")
class OfficeTest extends OfficeTestBase {
  @Autowired Office office;
  @Autowired HandfastNode node;
  @Autowired Handfast hf;
  @Autowired DataSource source;
  @Autowired WithCommit withCommit;
  @Autowired Saga<Booking> booking;
  @Autowired HandfastTransactionManager transactions;

  @Autowired
  @Qualifier("handfastWorkMeters")
  MeterBinder meters;

  @Test
  void aStepStartsASagaWithItsCommitAndAllIsMeasured() throws SQLException {
    var registry = new SimpleMeterRegistry();
    meters.bindTo(registry);
    Saga<Booking> parent = Saga.of("parent", 1, Booking.class);
    parent.transaction(
        "start",
        Database.of(source),
        (db, call) -> {
          booking.start(withCommit, "child-" + call.gid(), call.input());
          if (call.gid().equals("refused")) {
            throw new Refused("sold out");
          }
        });
    Worker worker = Worker.of(hf, parent).start();
    try (worker) {
      assertThrows(AbortedException.class, () -> parent.run(hf, "refused", new Booking("B1")));
      parent.run(hf, "done", new Booking("B2"));
    }

    var issued = new CompletableFuture<String>();
    EventFilter ofRowB = EventFilter.all().prefix("seat-B");
    GroupWorker.Handler handler = event -> issued.complete(event.stream());
    GroupWorker group = GroupWorker.of(hf, ConsumerGroup.of("mail", ofRowB), handler).start();
    try (group) {
      assertEquals("seat-B2", issued.join());
    }
    ReadModel.of(hf, "seats", ofRowB, Database.of(source), (db, event) -> {}).catchUp();
    assertEquals("committed", node.settle("child-done"));
    String seats = "SELECT seat FROM ticket WHERE seat LIKE 'B%'";
    assertEquals(List.of("B2"), database.observer().queryForList(seats, String.class));

    for (String outcome : List.of("done", "refused")) {
      var step = registry.get("handfast.steps").tags("saga", "parent", "step", "start");
      assertEquals(1, step.tags("verb", "do", "outcome", outcome).timer().count());
    }
    var events = registry.get("handfast.events").tags("outcome", "done").timers();
    assertEquals(
        List.of("group mail 1", "read_model seats 1"),
        events.stream()
            .map(
                it ->
                    it.getId().getTag("kind")
                        + " "
                        + it.getId().getTag("consumer")
                        + " "
                        + it.count())
            .sorted()
            .toList());
  }

  @Test
  void aBranchInAStepIsRefusedWithTheWayThatWorks() {
    Saga<Booking> saga = Saga.of("mistaken", 1, Booking.class);
    saga.transaction("start", Database.of(source), (db, call) -> transactions.current())
        .with(step -> step.retry(Retry.create().attempts(1)));
    Worker worker = Worker.of(hf, saga).start();
    try (worker) {
      var paused =
          assertThrows(PausedException.class, () -> saga.submit(hf, "m", new Booking("C")).await());
      assertTrue(paused.getMessage().contains("use the bean WithCommit"), paused.getMessage());
    }
  }

  @Test
  void aBookingCommits() {
    office.book("A1").await(Duration.ofMinutes(1));
    assertEquals("committed", node.settle("booking-A1"));
  }
}
