package dev.handfast.tests.sagas;

import static java.time.Duration.ofDays;
import static java.time.Duration.ofHours;
import static java.time.Duration.ofMinutes;
import static java.time.Duration.ofSeconds;
import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.Retry;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import dev.handfast.test.HandfastNode;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The guide quotes these tests, in its pages on testing and on versions. */
class GuideTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  record Seat(String id) {}

  static class FakeProvider {
    final Set<String> charges = ConcurrentHashMap.newKeySet(); // by idempotency key
    final Set<String> insured = ConcurrentHashMap.newKeySet();
    final AtomicInteger lostResponses = new AtomicInteger();

    void charge(String key) {
      charges.add(key);
      if (lostResponses.getAndDecrement() > 0) {
        throw new IllegalStateException("the response is lost");
      }
    }
  }

  static Saga<Seat> declareBooking(int version, FakeProvider provider) {
    Saga<Seat> booking = Saga.of("booking", version, Seat.class);
    booking.deadline(ofDays(1));
    booking
        .external("charge", call -> provider.charge(call.key()))
        .undo(call -> provider.charges.remove(call.key()));
    booking.add(Branch.waiting("confirmed").signal("confirmed").within(ofMinutes(30)));
    if (version >= 2) {
      booking.afterCommit("insure", call -> provider.insured.add(call.gid()));
    }
    return booking;
  }

  @Test
  void anUnconfirmedBookingIsRefunded() {
    FakeProvider provider = new FakeProvider();
    provider.lostResponses.set(2);
    Saga<Seat> booking = declareBooking(1, provider);
    node.worker(booking);

    booking.start(node.client(), "booking-1", new Seat("A1"));
    assertEquals("aborted", node.fastForward("booking-1"));
    assertEquals(Set.of(), provider.charges);
    assertEquals(-1, provider.lostResponses.get()); // The third attempt has succeeded.
  }

  @Test
  void eachRunKeepsItsVersion() {
    Handfast hf = node.client();
    FakeProvider provider = new FakeProvider();
    Saga<Seat> first = declareBooking(1, provider);
    Saga<Seat> second = declareBooking(2, provider);
    Worker mondayWorker = Worker.of(hf, first).start();
    first.start(hf, "monday", new Seat("A1"));
    mondayWorker.close();

    Worker tuesdayWorker = Worker.of(hf, first, second).start();
    second.start(hf, "tuesday", new Seat("A2"));
    for (String gid : List.of("monday", "tuesday")) {
      hf.signal(gid, "confirmed", null);
      assertEquals("committed", node.settle(gid));
    }
    tuesdayWorker.close();
    assertEquals(Set.of("tuesday"), provider.insured);
  }

  @Test
  void theOptionsInTheGuidesTables() {
    Saga<Seat> child = Saga.of("post-tickets", 1, Seat.class);
    child.external("post", call -> {});
    Saga<Seat> saga = Saga.of("evening", 1, Seat.class);
    Retry retry = Retry.create().attempts(8).within(ofHours(1)).first(ofSeconds(2));
    saga.external("seat", call -> {})
        .undo(call -> {})
        .with(step -> step.retry(retry.cap(ofMinutes(1))));
    saga.external("parking", call -> {})
        .undo(call -> {})
        .timeout(ofMinutes(1))
        .with(step -> step.after());
    saga.external("charge", call -> {}).with(step -> step.after("seat", "parking"));
    SagaRun run = SagaRun.of("post-tickets").gid(Template.of("post-{{gid}}"));
    saga.add(Branch.start("post", run.input(Map.of("id", "A1"))));

    node.worker(child, saga);
    saga.start(node.client(), "a", new Seat("A1"));
    assertEquals("committed", node.settle("a"));
    assertEquals("committed", node.settle("post-a"));
  }
}
