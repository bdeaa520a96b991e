package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.OnExhausted;
import dev.handfast.PausedException;
import dev.handfast.ReleaseLocks;
import dev.handfast.Request;
import dev.handfast.Retry;
import dev.handfast.SagaRun;
import dev.handfast.internal.JsonObject;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.tests.TestDatabase;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.MethodSource;

/** Functions that keep failing, hang, or lose their connections. */
class SickWorkerTest extends WorkerTestBase {
  @Test
  void eachWaitEndsAtAPause() {
    saga.onExhausted(OnExhausted.ABORT).releaseLocks(ReleaseLocks.BEFORE_DELIVERIES);
    saga.external("a", Integer.class, call -> Integer.valueOf("no number"))
        .onExhausted(OnExhausted.PAUSE)
        .concurrency(1)
        .with(WorkerTestBase::once);
    assertEquals(
        Map.of(
            "on_exhausted",
            "abort",
            "release_locks",
            "before_deliveries",
            "steps",
            Map.of("a", Map.of("on_exhausted", "pause"))),
        JsonObject.parse(saga.definition()).get("defaults"));
    node.worker(saga);
    var paused =
        assertThrows(PausedException.class, () -> saga.run(hf, name, new Job(List.of(1, 2))));
    assertEquals(List.of(name, "a"), List.of(paused.gid(), paused.step()));
    assertTrue(paused.exception().contains("no number"), paused.exception());
    Run run = submit();
    assertHas(assertThrows(PausedException.class, run::await), "tx retry " + name);
    run.cancel();
  }

  record Ruled(String part) {
    /** The part that a deployment's new rule rejects. */
    static volatile String broken;

    Ruled {
      if (part.equals(broken)) {
        throw new IllegalArgumentException("a new rule");
      }
    }
  }

  @ParameterizedTest
  @EnumSource
  void aTypeThatADeploymentHasBrokenCancelsNoRunThatPauses(OnExhausted ofLastStep) {
    Saga<Ruled> ruled = Saga.of(name, 1, Ruled.class).onExhausted(OnExhausted.PAUSE);
    var first =
        ruled
            .external("first", Ruled.class, call -> new Ruled("output"))
            .with(WorkerTestBase::once)
            .with(WorkerTestBase::easy);
    ruled
        .external("deploy", call -> Ruled.broken = call.gid().substring(name.length()))
        .with(WorkerTestBase::easy);
    var last = ruled.external("last", call -> call.output(first)).with(WorkerTestBase::once);
    last.needs(first);
    if (ofLastStep == OnExhausted.ABORT) {
      last.onExhausted(ofLastStep);
    }
    node.worker(ruled);
    SagaRun run = SagaRun.of(name).input(Map.of("part", "input"));
    for (String part : List.of("output", "input")) {
      Ruled.broken = null;
      Executable start = () -> hf.runSaga(run.gid(name + part));
      if (ofLastStep == OnExhausted.ABORT) {
        assertHas(assertThrows(AbortedException.class, start), "bad_input");
      } else {
        String exception = assertThrows(PausedException.class, start).exception();
        assertTrue(exception.contains("a new rule"), exception);
        Run.of(hf, name + part).cancel();
      }
    }
    // The first function fails too, although no other has accepted this input.
    assertEquals(
        "first", assertThrows(PausedException.class, () -> hf.runSaga(run.gid(name))).step());
    Run.of(hf, name).cancel();
  }

  @Test
  void optionsAreRefusedWhereTheyCannotWork() throws SQLException {
    Request plain =
        Request.of(name).branches(Branch.step("a", "shop").onExhausted(OnExhausted.PAUSE));
    assertHas(assertThrows(IllegalArgumentException.class, () -> hf.run(plain)), "declare a saga");
    var onRoute =
        Saga.of(name, 1, "shop", Job.class)
            .transaction("a", Database.of(Stage.postgres().pool()), (db, call) -> {});
    assertThrows(IllegalArgumentException.class, () -> onRoute.concurrency(1));
    var step = saga.external("a", call -> {});
    assertThrows(IllegalArgumentException.class, () -> step.concurrency(0));
    assertThrows(IllegalArgumentException.class, () -> Worker.of(hf, saga).healthAddress("8081"));
  }

  private static int statusOf(String addressAndPath) {
    try {
      var connection = URI.create("http://" + addressAndPath).toURL().openConnection();
      return ((HttpURLConnection) connection).getResponseCode();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  @Test
  void probesFailWhileOverdueFunctionsHoldAllPlaces() throws IOException {
    saga.external(
            "a",
            Void.class,
            call -> {
              begun.complete(null);
              return released.join();
            })
        .timeout(Duration.ofMillis(200));
    Worker worker = Worker.of(hf, saga).concurrency(1).grace(Duration.ZERO);
    String address;
    try (var taken = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"))) {
      address = "127.0.0.1:" + taken.getLocalPort();
      worker.healthAddress(address);
      assertHas(assertThrows(UncheckedIOException.class, worker::start), "health address");
    }
    worker.start().close();
    assertFalse(worker.isHealthy());
    try (worker) {
      worker.start();
      assertEquals(200, statusOf(address + "/livez"));
      assertEquals(404, statusOf(address + "/other"));
      submit();
      begun.join();
      awaitTrue(() -> !worker.isHealthy());
      assertEquals(503, statusOf(address + "/livez"));
      assertEquals(503, statusOf(address + "/readyz"));
      released.complete(null);
      awaitTrue(() -> statusOf(address + "/readyz") == 200);
    }
  }

  @ParameterizedTest
  @MethodSource("dev.handfast.tests.sagas.Stage#databases")
  void theAttemptAfterAnEndedConnectionGetsANewOne(TestDatabase database) {
    String kill =
        database.isPostgres()
            ? "SELECT pg_terminate_backend(pg_backend_pid())"
            : "KILL CONNECTION_ID()";
    AtomicInteger attempts = new AtomicInteger();
    Map<String, DataSource> sources =
        Map.of("pool", database.newPool(1), "plain", database.plain());
    for (String step : List.of("pool", "plain")) {
      saga.transaction(
              step,
              Database.of(sources.get(step)),
              (db, call) -> {
                Stage.open(db, name + step);
                if (attempts.incrementAndGet() % 2 == 1) {
                  try (var statement = db.createStatement()) {
                    statement.execute(kill);
                  }
                }
              })
          .with(branch -> branch.retry(Retry.create().attempts(2)))
          .with(WorkerTestBase::easy);
    }
    node.worker(saga);
    submit();
    assertEquals("committed", node.fastForward(name));
    assertEquals(4, attempts.get());
    assertEquals(2, Stage.accounts(database, name));
  }
}
