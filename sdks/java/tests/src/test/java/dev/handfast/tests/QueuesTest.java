package dev.handfast.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.Request;
import dev.handfast.RunFilter;
import dev.handfast.RunSummary;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.JsonObject;
import dev.handfast.saga.Saga;
import dev.handfast.service.RetryLater;
import dev.handfast.test.HandfastNode;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.StreamSupport;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class QueuesTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  @Test
  void aQueuedRunIsListedAndCancelled() {
    Handfast hf = node.client();
    Saga.apply(
        hf,
        """
        {"name": "booking", "version": 1, "deadline": "1h", "locks": ["seat/A1"],
         "branches": [{"name": "paid", "kind": "wait", "signal": "payment"}]}
        """);
    hf.startSaga(SagaRun.of("booking").gid("ann"));
    hf.transaction(Request.of("save"), tx -> tx.startSaga(SagaRun.of("booking").gid("bob")));
    node.settle("save");

    List<RunSummary> runs = listed(RunFilter.create().state("queued"));
    assertEquals(List.of("bob"), runs.stream().map(RunSummary::gid).toList());
    RunSummary.Queued queued = runs.get(0).queued().orElseThrow();
    assertEquals(List.of("seat/A1"), queued.locks());
    assertTrue(queued.since().isAfter(Instant.EPOCH));
    assertTrue(listed(RunFilter.create().prefix("ann")).get(0).queued().isEmpty());

    var unknown =
        assertThrows(UnknownOutcomeException.class, () -> hf.await("bob", Duration.ofMillis(1)));
    assertTrue(unknown.getMessage().contains("it is queued for `seat/A1`"), unknown.getMessage());

    assertEquals("running", node.settle("bob"));

    hf.cancel("bob", "she has called");
    assertEquals("aborted", node.settle("bob"));
  }

  record Job(String tenant) {}

  private static Object queueOf(Saga<?> saga) {
    return JsonObject.parse(saga.definition()).get("queue");
  }

  @Test
  void aQueueIsInTheDefinition() {
    Saga<Job> saga = Saga.of("jobs", 1, Job.class);
    assertNull(queueOf(saga));
    assertEquals(
        Map.of("key", "{{input.tenant}}", "concurrency", 5L),
        queueOf(saga.queue(Template.of("{{input.tenant}}"), 5)));
    assertEquals(Map.of("concurrency", 10_000L), queueOf(saga.queue(10_000)));
    assertEquals(Map.of("key", "{{gid}}"), queueOf(saga.queue(Template.of("{{gid}}"))));
    assertThrows(IllegalArgumentException.class, () -> saga.queue(0));
    assertThrows(IllegalArgumentException.class, () -> saga.queue(10_001));
    assertThrows(IllegalArgumentException.class, () -> saga.queue("{{input.tenant}}"));
  }

  @Test
  void aDelayedRunIsSentListedAndAwaited() {
    String queued =
        """
        {"gid": "a", "state": "running",
         "queued": {"since_ms": 1, "locks": [], "key": "acme", "delayed_until_ms": 7}}
        """;
    try (FakeService fake = new FakeService()) {
      fake.rule =
          (exchange, request) -> {
            if (request.path().endsWith(":run")) {
              FakeService.respond(exchange, 202, queued);
            } else if (request.path().endsWith("/a")) {
              FakeService.respond(exchange, 200, "{\"gid\": \"a\", \"outcome\": \"committed\"}");
            } else {
              FakeService.respond(exchange, 200, "{\"transactions\": [" + queued + "]}");
            }
          };
      Handfast hf = Handfast.builder(fake.url()).token("").build();
      Saga.of("jobs", 1, Job.class).run(hf, "a", new Job("acme"), Map.of(), Duration.ofHours(1));
      assertEquals(3_600_000, JsonObject.parse(fake.requests.get(0).body()).number("delay_ms"));
      var view = hf.listRuns(RunFilter.create()).iterator().next().queued().orElseThrow();
      assertEquals(Optional.of("acme"), view.key());
      assertEquals(Optional.of(Instant.ofEpochMilli(7)), view.delayedUntil());
    }
    SagaRun delayed = SagaRun.of("jobs").gid("a").delay(Duration.ofHours(1));
    assertThrows(IllegalArgumentException.class, () -> Branch.start("next", delayed));
  }

  /** Its runs wait for the signal `paid`, and then call a function that first asks for a pause. */
  private static Saga<Job> served(String name, int concurrency, Duration pause) {
    Saga<Job> saga = Saga.of(name, 1, Job.class).deadline(Duration.ofDays(1)).queue(concurrency);
    saga.add(Branch.waiting("paid").signal("paid"), Object.class);
    Set<String> called = ConcurrentHashMap.newKeySet();
    saga.external(
        "book",
        String.class,
        call -> {
          if (called.add(call.gid())) {
            throw new RetryLater(pause);
          }
          return "booked";
        });
    node.worker(saga);
    return saga;
  }

  private static String startPaid(Saga<Job> saga, String gid, Duration delay) {
    saga.start(node.client(), gid, new Job("acme"), Map.of(), delay);
    node.client().signal(gid, "paid", null);
    return gid;
  }

  @Test
  void aQueuedRunSettlesOnlyIfAllSlotsStayTaken() {
    for (int concurrency : List.of(1, 2)) {
      String name = "slots" + concurrency;
      Saga<Job> saga = served(name, concurrency, Duration.ofMillis(100));
      String first = saga.start(node.client(), name + "-ann", new Job("acme"));
      startPaid(saga, name + "-bob", Duration.ZERO);
      startPaid(saga, name + "-cat", Duration.ZERO);
      String last = startPaid(saga, name + "-dan", Duration.ZERO);
      assertEquals(concurrency == 1 ? "running" : "committed", node.settle(last));
      node.client().signal(first, "paid", null);
      assertEquals("committed", node.settle(last));
    }
  }

  @Test
  void fastForwardSkipsADelayAndThePausesInAnySlot() {
    Saga<Job> saga = served("paused", 2, Duration.ofMinutes(2));
    String first = saga.start(node.client(), "paused-ann", new Job("acme"));
    startPaid(saga, "paused-bob", Duration.ZERO);
    String last = startPaid(saga, "paused-cat", Duration.ofMinutes(1));
    assertEquals("running", node.settle(last));
    assertEquals("committed", node.fastForward(last));
    assertEquals("running", node.settle(first));
  }

  private static List<RunSummary> listed(RunFilter filter) {
    return StreamSupport.stream(node.client().listRuns(filter).spliterator(), false).toList();
  }
}
