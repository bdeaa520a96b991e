package dev.handfast.tests.sagas;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.Request;
import dev.handfast.Retry;
import dev.handfast.RunFilter;
import dev.handfast.Template;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.UnreachableException;
import dev.handfast.internal.Internals;
import dev.handfast.saga.ExternalStep;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaCall;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.JdkHandler;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Finding runs, the names of failing undos, and callers after a restart. */
class LabelsTest {
  private static final String ANN = "ann+1&a=%20 {{ü}}@example.test";

  record Booking(String customer) {}

  private final String name = Stage.newName();
  private final Handfast hf = Stage.NODE.start().client();

  @Test
  void anOrderInAWorkerIsFoundAndRestarted() throws SQLException {
    var booking = Saga.of(name, 1, Booking.class);
    declare(booking).undo(LabelsTest::refund);
    Worker worker = Stage.NODE.worker(booking);
    try (worker) {
      findAndRestart(booking, "refund");
    }
  }

  @Test
  void anOrderOnARouteIsFoundAndRestarted() throws SQLException {
    var booking = Saga.of(name, 1, "shop", Booking.class).prefix("/" + name);
    declare(booking).undo("Geld zurück", call -> refund(call));
    var handler = SagaHandler.of(Stage.SERVICE, booking);
    Stage.SERVER.createContext("/" + name, new JdkHandler(handler));
    handler.register(hf);
    findAndRestart(booking, "Geld zurück");
  }

  /** The first try aborts, and the second waits for a signal. */
  private ExternalStep<Booking, Integer> declare(Saga<Booking> booking) throws SQLException {
    booking
        .label("customer", Template.of("{{input.customer}}"))
        .label("note", "{{gid}}")
        .onExhausted(OnExhausted.ABORT);
    Database database = Database.of(Stage.postgres().pool());
    var charge =
        booking.external(
            "charge",
            Integer.class,
            database,
            call -> Integer.valueOf(call.gid().equals(name) ? "a bug" : "1"));
    booking.add(Branch.waiting("go").signal("go").within(Duration.ofHours(1)));
    Retry atOnce = Retry.create().first(Duration.ofMillis(1));
    return charge.with(branch -> branch.retry(atOnce.attempts(1)).undoRetry(atOnce));
  }

  private static void refund(SagaCall<Booking> call) {
    if (call.attempt() == 1) {
      throw new IllegalStateException("the bank is closed");
    }
  }

  private void findAndRestart(Saga<Booking> booking, String undoName) {
    var input = new Booking(ANN);
    assertThrows(
        AbortedException.class, () -> booking.run(hf, name, input, Map.of("desk", "{{gid}}")));
    assertEquals("aborted", Stage.NODE.settle(name));
    var filter = RunFilter.create().saga(name).label("customer", ANN).label("desk", "{{gid}}");
    assertEquals(
        Map.of("customer", ANN, "note", "{{gid}}", "desk", "{{gid}}"),
        hf.listRuns(filter).iterator().next().labels());
    String path = "/v1/transactions/" + name;
    var failures = Internals.get().send(hf, "GET", path, null).objects("step_failures");
    assertEquals(
        List.of("", undoName),
        failures.stream().map(one -> one.text("function")).sorted().toList());
    assertFalse(booking.definition().contains(undoName));

    Internals.get().send(hf, "POST", path + ":restart", Map.of("reason", "fixed"));
    assertEquals(name + ":try2", booking.start(hf, name, input));
    hf.signal(name, "go", null);
    assertEquals(name + ":try2", Run.of(hf, name).await().gid());
    assertEquals(name, booking.run(hf, name, input).gid());
  }

  @Test
  void aBlockIsFoundByLabelAndTime() {
    Request request = Request.create().label("payer", ANN).label("note", null);
    String gid = hf.transaction(request, tx -> {}).gid();
    var filter = RunFilter.create().label("payer", ANN);
    Instant yesterday = Instant.now().minus(Duration.ofDays(1));
    assertEquals(gid, hf.listRuns(filter.since(yesterday)).iterator().next().gid());
    assertFalse(hf.listRuns(filter.until(yesterday)).iterator().hasNext());
  }

  @Test
  void missingPagesAndTriesAreReported() {
    Stage.SERVER.createContext("/" + name, new JdkHandler(LabelsTest::respondAsIncompleteNode));
    String url = "http://127.0.0.1:" + Stage.SERVER.getAddress().getPort() + "/" + name;
    Handfast client = Handfast.builder(url).build();
    var runs = client.listRuns(RunFilter.create()).iterator();
    assertEquals("a", runs.next().gid());
    assertThrows(UnreachableException.class, runs::hasNext);
    assertThrows(UnknownOutcomeException.class, Run.of(client, "a")::await);
  }

  private static Handler.Response respondAsIncompleteNode(Handler.Request request) {
    if (request.target().endsWith("try2")) {
      return json(404, "{'status':404,'code':'not_found','title':'No','detail':'none'}");
    } else if (request.target().endsWith("/a")) {
      return json(200, "{'gid':'a','outcome':'aborted','restarted_as':'a:try2'}");
    } else if (request.target().endsWith("after=2")) {
      return json(200, "{'transactions':[{'gid':'a'}]}");
    }
    return json(200, "{'transactions':[],'next':'2','unchecked':['node b']}");
  }

  private static Handler.Response json(int status, String text) {
    var headers =
        Map.of("Content-Type", status == 200 ? "application/json" : "application/problem+json");
    return new Handler.Response(status, headers, text.replace('\'', '"').getBytes(UTF_8));
  }
}
