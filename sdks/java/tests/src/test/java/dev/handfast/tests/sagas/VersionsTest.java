package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.Branch;
import dev.handfast.ProblemException;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.saga.Saga;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Test;

/** Two versions side by side, after a change that both would share. */
class VersionsTest extends WorkerTestBase {
  record SeatV1(String id) {} // unchanged, for version 1

  record Seat(String id, Optional<String> meal) {}

  private <I> Saga<I> declareBooking(int version, Class<I> input) {
    Saga<I> booking = Saga.of(name, version, input);
    booking.external("charge", call -> seen.add(call.input()));
    return booking;
  }

  private Saga<SeatV1> declareTrip(int version, Saga<?> booking) {
    Saga<SeatV1> trip = Saga.of(name + "-trip", version, SeatV1.class);
    SagaRun child = SagaRun.of(booking.name()).version(booking.version());
    child = child.gid(Template.of("{{gid}}-seat")).input(Map.of("id", "A1"));
    return trip.add(Branch.start("book", child));
  }

  @Test
  void theOldVersionKeepsItsOwnInputTypeAndItsOwnChild() {
    Saga<SeatV1> first = declareBooking(1, SeatV1.class);
    Saga<Seat> second = declareBooking(2, Seat.class);
    node.worker(first, declareTrip(1, first)).close();

    Saga<Seat> changed = declareBooking(1, Seat.class);
    var ofType = assertThrows(ProblemException.class, () -> node.worker(changed, second));
    assertEquals("saga_version_taken", ofType.code());
    assertHas(ofType, "its own unchanged copy");
    var ofChild = assertThrows(ProblemException.class, () -> node.worker(declareTrip(1, second)));
    assertHas(ofChild, "old parent keep starting the old child");

    List<Saga<SeatV1>> trips = List.of(declareTrip(1, first), declareTrip(2, second));
    node.worker(first, second, trips.get(0), trips.get(1));
    for (Saga<SeatV1> trip : trips) {
      String gid = trip.start(hf, name + trip.version(), new SeatV1("A1"));
      node.settle(gid);
      node.settle(gid + "-seat");
    }
    assertEquals(List.of(new SeatV1("A1"), new Seat("A1", Optional.empty())), seen);
  }
}
