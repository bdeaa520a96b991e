package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.ProblemException;
import dev.handfast.Retry;
import dev.handfast.SagaRun;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.StopReason;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Refused;
import dev.handfast.tests.TestDatabase;
import java.io.IOException;
import java.math.BigDecimal;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** What the node and the caller learn of a function in a worker. */
class WorkerResultsTest extends WorkerTestBase {
  record Payment(String card, BigDecimal amount) {}

  record Positive(int count) {
    Positive {
      if (count < 1) {
        throw new IllegalArgumentException("it is not positive");
      }
    }
  }

  private final Provider provider = new Provider();

  private class Provider {
    String charge(Payment payment, String key) {
      if (!payment.card().equals("visa")) {
        seen.add(key);
        throw new Refused(Map.of("why", "declined"));
      }
      return "charged " + payment.amount();
    }

    void refund(String key) {
      seen.add(key);
    }
  }

  @Test
  void theManualsProgramReturnsOrRefusesAndIsUndone() {
    Saga<Payment> order = Saga.of("order", 1, Payment.class); // no resource
    var charge =
        order
            .external("charge", String.class, call -> provider.charge(call.input(), call.key()))
            .timeout(Duration.ofMinutes(10))
            .undo(call -> provider.refund(call.key()));

    Worker worker = Worker.of(hf, order).start(); // or run(), until SIGTERM
    try (worker) {
      Run run = order.submit(hf, "order-1", new Payment("visa", new BigDecimal("19.90")));
      String receipt = run.output(charge);
    }

    assertEquals("charged 19.90", Run.of(hf, "order-1").output(charge));
    node.worker(order);
    Payment other = new Payment("other", BigDecimal.ONE);
    var aborted = assertThrows(AbortedException.class, () -> order.submit(hf, name, other).await());
    assertEquals(Optional.of("{\"why\":\"declined\"}"), aborted.body());
    assertEquals("aborted", node.settle(name));
    assertEquals(List.of(seen.get(0), seen.get(0)), seen);
  }

  @Test
  void theDefinitionHasOnlyTheRetriesThatWereGiven() {
    saga.workers("team")
        .external("a", String.class, call -> "a")
        .timeout(Duration.ofSeconds(2))
        .undo((call, output) -> {});
    saga.afterCommit("b", call -> {});
    String branches =
        """
        [{"name": "a", "kind": "step", "resource": "team",
          "retry": {"call_ms": 2000}, "undo_retry": {"call_ms": 2000},
          "do": {"call": "RUN /NAME/1/a", "body": {"input": "{{input}}"}},
          "undo": {"call": "RUN /NAME/1/a", "body": {"input": "{{input}}", "output": "{{a?}}"}}},
         {"name": "b", "kind": "deliver", "resource": "team",
          "do": {"call": "RUN /NAME/1/b", "body": {"input": "{{input}}"}}}]
        """;
    assertEquals(
        Json.parse(branches.replace("NAME", name)),
        JsonObject.parse(saga.definition()).get("branches"));
  }

  @Test
  void mistakesAreRefusedAtTheStart() throws SQLException {
    Database database = Database.of(Stage.postgres().pool());
    Saga<Job> onRoute = Saga.of(name, 1, "lacking", Job.class);
    var step = onRoute.external("a", String.class, database, call -> "a");
    List<Executable> mistakes =
        List.of(
            () -> step.timeout(Duration.ofHours(1)),
            () -> onRoute.external("b", call -> {}),
            () -> onRoute.workers("team"),
            () -> Worker.of(hf, onRoute),
            () -> SagaHandler.of(Stage.SERVICE, saga),
            () -> saga.external("a", call -> {}).timeout(Duration.ofDays(2)));
    mistakes.forEach(mistake -> assertThrows(IllegalArgumentException.class, mistake));
    SagaHandler handler = SagaHandler.of(Stage.SERVICE, onRoute);
    assertHas(assertThrows(IllegalStateException.class, () -> handler.register(hf)), "`lacking`");
    Worker worker = Worker.of(hf, saga.workers("shop"));
    assertEquals("no_such_resource", assertThrows(ProblemException.class, worker::start).code());
  }

  private static void failDeeply(int depth) {
    if (depth > 0) {
      failDeeply(depth - 1);
    }
    throw new AssertionError("half \ud83d " + "é".repeat(5000), new IOException("the root"));
  }

  @Test
  void anErrorIsRetriedAndReachesTheCallerWithItsFunctionAndCause() {
    saga.external("first.step", String.class, call -> "kept").undo((call, it) -> seen.add(it));
    saga.external(
            "second.step",
            String.class,
            call -> {
              seen.add(call.attempt());
              failDeeply(200);
              return "never";
            })
        .undo((call, output) -> seen.add(output))
        .with(it -> it.retry(Retry.create().attempts(3).first(Duration.ofMinutes(2))));
    saga.afterAbort("sorry", call -> seen.add(call.reason().branch()));
    assertHas(
        abort(),
        "java.lang.AssertionError: half ? é",
        "failDeeply",
        "lambda$anErrorIsRetried",
        "Caused by: java.io.IOException: the root");
    assertEquals(List.of(1, 2, 3, Optional.empty(), Optional.of("kept"), "second.step"), seen);
  }

  @Test
  void aRefusalBeforeTheFunctionNeedsNoUndo() {
    Saga<Positive> counted = Saga.of(name, 1, Positive.class).onExhausted(OnExhausted.ABORT);
    counted.external("a", call -> seen.add("do")).undo(call -> seen.add("undo"));
    node.worker(counted);
    SagaRun run = SagaRun.of(name).gid(name).input(Map.of("count", 0));
    assertHas(assertThrows(AbortedException.class, () -> hf.runSaga(run)), "bad_input");
    assertEquals(List.of("aborted", List.of()), List.of(node.settle(name), seen));
  }

  @Test
  void outputsAreTypedAndALongOneIsNeverAValue() {
    var nothing = saga.external("nothing", call -> {}).with(WorkerTestBase::easy);
    var items =
        saga.external("items", BigDecimal.class, call -> new BigDecimal(call.index() + ".10"))
            .with(it -> it.forEach("input.items"))
            .with(WorkerTestBase::easy);
    var tooLong = saga.external("long", Object.class, call -> "x".repeat(300_000));
    node.worker(saga);
    Run run = submit();
    assertNull(run.output(nothing));
    assertEquals(List.of(new BigDecimal("0.10"), new BigDecimal("1.10")), run.outputs(items));
    assertHas(assertThrows(IllegalStateException.class, () -> run.output(tooLong)), "too long");
  }

  @Test
  void aFunctionThatNeedsALongOutputDoesNotRun() {
    var tooLong =
        saga.external("long", Object.class, call -> "x".repeat(300_000)).with(WorkerTestBase::easy);
    saga.external("next", call -> seen.add(call.output(tooLong))).needs(tooLong);
    assertEquals("missing_output", abort().code());
    assertEquals(List.of(), seen);
  }

  /** Returns a client whose requests pass a gateway that refuses long bodies. */
  private Handfast clientBehindGateway(int bodyBytesMax) {
    HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    Handler gateway =
        request -> {
          try {
            byte[] body = request.body().readAllBytes();
            if (body.length > bodyBytesMax) {
              return new Handler.Response(413, Map.of(), new byte[0]);
            }
            var forwarded =
                HttpRequest.newBuilder(
                        URI.create(node.url() + request.target().substring(1 + name.length())))
                    .header("Content-Type", "application/json")
                    .method(request.method(), HttpRequest.BodyPublishers.ofByteArray(body));
            var response = http.send(forwarded.build(), HttpResponse.BodyHandlers.ofByteArray());
            return new Handler.Response(response.statusCode(), Map.of(), response.body());
          } catch (IOException | InterruptedException e) {
            return new Handler.Response(502, Map.of(), new byte[0]);
          }
        };
    Stage.SERVER.createContext("/" + name, new JdkHandler(gateway));
    return Handfast.builder(Stage.serviceAt("/" + name).replace("service+", "")).token("").build();
  }

  @Test
  void aReportThatIsRejectedBlocksNoOtherResult() {
    var step = saga.external("a", String.class, call -> "x".repeat(call.input().items().get(0)));
    Saga.apply(hf, saga.definition());
    List<Run> runs =
        Stream.of(20_000, 6000, 6001, 1)
            .map(length -> saga.submit(hf, name + length, new Job(List.of(length))))
            .toList();
    Worker worker = Worker.of(clientBehindGateway(10_000), saga).start();
    try (worker) {
      assertEquals(
          List.of(6000, 6001, 1),
          runs.stream().skip(1).map(run -> run.output(step).length()).toList());
      assertThrows(IllegalStateException.class, () -> runs.get(0).output(step));
    }
  }

  @Test
  void aTimeoutInterruptsTheFunction() {
    saga.external("a", String.class, call -> blockUntilInterrupt())
        .timeout(Duration.ofMillis(50))
        .with(WorkerTestBase::once);
    assertHas(abort(), "timeout");
  }

  @Test
  void aFunctionThatReturnsAfterACancelIsUndoneWithItsOutput() {
    saga.external(
            "a",
            StopReason.class,
            call -> {
              assertThrows(InterruptedException.class, this::blockUntilInterrupt);
              return call.stopReason().orElseThrow();
            })
        .undo((call, output) -> seen.add(output));
    node.worker(saga);
    Run run = submit();
    begun.join();
    run.cancel("no longer wanted");
    run.cancel();
    assertHas(assertThrows(AbortedException.class, run::await), "no longer wanted");
    assertEquals("aborted", node.settle(name));
    assertEquals(List.of(Optional.of(StopReason.ABORTED)), seen);
  }

  @Test
  void aCallerThatGivesUpSeesTheLastException() {
    saga.external("charge", Integer.class, call -> Integer.valueOf("no number"));
    node.worker(saga);
    Run run = submit();
    awaitTrue(
        () ->
            assertThrows(UnknownOutcomeException.class, () -> run.await(Duration.ofMillis(100)))
                .getMessage()
                .matches("(?s).*last answer of `charge`: .*NumberFormatException.*"));
    run.cancel();
  }

  @Test
  void aRunWaitsForDaysAndASignalAndThenCannotBeCancelled() {
    saga.deadline(Duration.ofDays(9)).add(Branch.waiting("rest").delay(Duration.ofDays(3)));
    saga.external("remind", call -> seen.add("reminded")).with(WorkerTestBase::easy);
    var paid = saga.add(Branch.waiting("payment").signal("paid"), BigDecimal.class);
    node.worker(saga);
    Run run = submit();
    assertEquals("running", node.fastForward(name));
    assertEquals(List.of("reminded"), seen);
    run.signal("paid", new BigDecimal("2.50"));
    assertEquals(new BigDecimal("2.50"), run.output(paid));
    assertEquals("wrong_state", assertThrows(ProblemException.class, run::cancel).code());
  }

  @ParameterizedTest
  @MethodSource("dev.handfast.tests.sagas.Stage#databases")
  void aCancelledTransactionStepRollsBackThoughItReturns(TestDatabase database) {
    Database ledger = Database.of(database.pool());
    saga.transaction("first", Integer.class, ledger, (db, call) -> Stage.open(db, name + "-first"))
        .undo((db, call, output) -> Stage.open(db, name + "-undone" + output));
    saga.transaction(
            "second",
            ledger,
            (db, call) -> {
              Stage.open(db, name + "-second");
              assertThrows(InterruptedException.class, this::blockUntilInterrupt);
              Thread.currentThread().interrupt();
            })
        .undo((db, call, output) -> seen.add("undo"));
    saga.afterAbort("sorry", ledger, (db, call) -> Stage.open(db, name + "-sorry"));
    node.worker(saga);
    Run run = submit();
    begun.join();
    run.cancel();
    assertEquals("aborted", node.settle(name));
    List<String> rows = List.of("-first", "-undone1", "-second", "-sorry");
    assertEquals(
        List.of(1L, 1L, 0L, 1L),
        rows.stream().map(row -> Stage.accounts(database, name + row)).toList());
    assertEquals(List.of(), seen);
  }

  @Test
  void aListOfFuturesIsNoOutput() {
    var charges = List.of(CompletableFuture.failedFuture(new IOException("no answer")));
    saga.external("charge", List.class, call -> charges).with(WorkerTestBase::once);
    assertHas(abort(), "CompletableFuture, which is no output");
  }

  @Test
  void aRefusalCountsAlsoIfFutureGetHasWrappedIt() {
    var charge = CompletableFuture.<String>failedFuture(new Refused("no credit"));
    saga.external("charge", String.class, call -> charge.get()).with(WorkerTestBase::once);
    assertEquals("service_refused", abort().code());
  }

  @Test
  void workersThatStartTogetherInstallTheBarrierAndACancelEndsAStatement() {
    TestDatabase database = TestDatabase.postgres(0);
    saga.transaction(
            "sleep",
            Database.of(database.pool()),
            (db, call) -> db.createStatement().execute("SELECT pg_sleep(600)"))
        .undo((db, call, output) -> seen.add("undo"));
    List<Worker> workers = List.of(Worker.of(hf, saga), Worker.of(hf, saga), Worker.of(hf, saga));
    try {
      workers.stream()
          .map(it -> CompletableFuture.runAsync(it::start, task -> new Thread(task).start()))
          .toList()
          .forEach(CompletableFuture::join);
      Run run = submit();
      String sleepers =
          "SELECT count(*) FROM pg_stat_activity"
              + " WHERE datname = current_database() AND wait_event = 'PgSleep'";
      awaitTrue(() -> database.number(sleepers) > 0);
      run.cancel();
      assertEquals("aborted", node.settle(name));
      assertFalse(seen.contains("undo"));
    } finally {
      workers.forEach(Worker::close);
    }
  }
}
