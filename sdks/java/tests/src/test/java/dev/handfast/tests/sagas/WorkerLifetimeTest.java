package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Branch;
import dev.handfast.internal.Internals;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.StopReason;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Service;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

/** Workers and nodes that stop, crash and are replaced. */
class WorkerLifetimeTest extends WorkerTestBase {
  private void addStepThatWaitsForRelease() {
    saga.external(
        "wait",
        call -> {
          seen.add(call.gid());
          begun.complete(null);
          released.get();
        });
  }

  @Test
  void aStoppedWorkerFinishesItsFunctionAndTakesNoMore() {
    addStepThatWaitsForRelease();
    Worker worker = node.worker(saga);
    worker.close();
    worker.grace(Duration.ofHours(1)).start();
    Run first = submit();
    begun.join();
    worker.stop();
    Run second = saga.submit(hf, name + "-2", new Job(List.of()));
    assertFalse(worker.ended().isDone());
    released.complete(null);
    worker.close();
    first.await();
    assertEquals(List.of(name), seen);
    node.worker(saga);
    second.await();
  }

  @Test
  void closingWaitsForTheDeliveriesOfADecidedRun() {
    saga.external("a", call -> {});
    saga.afterCommit("tell", call -> seen.add(call.gid())).with(it -> it.forEach("[1, 2, 3, 4]"));
    Worker worker = Worker.of(hf, saga).start();
    try (worker) {
      saga.run(hf, name, new Job(List.of()));
    }
    assertEquals(4, seen.size());
  }

  @Test
  void outputsOfAListThatWereNotKeptAreNoEmptyList() {
    var step =
        saga.external("a", String.class, call -> "x".repeat(60_000))
            .with(it -> easy(it).forEach("input.items"));
    node.worker(saga);
    Run run = saga.submit(hf, name, new Job(Collections.nCopies(20, 0)));
    assertThrows(IllegalStateException.class, () -> run.outputs(step));
  }

  @Test
  void aFullWorkerTakesNoMoreAndInterruptsAfterItsGrace() {
    var step =
        saga.external(
            "a",
            StopReason.class,
            call -> {
              try {
                blockUntilInterrupt();
              } catch (InterruptedException e) {
                seen.add(call.gid());
              }
              return call.stopReason().orElseThrow();
            });
    Worker worker = Worker.of(hf, saga).concurrency(1).grace(Duration.ofMillis(10)).start();
    try (worker) {
      submit();
      begun.join();
      saga.submit(hf, name + "-2", new Job(List.of()));
    }
    assertEquals(StopReason.SHUTDOWN, Run.of(hf, name).output(step));
    assertEquals(List.of(name), seen);
  }

  @Test
  void aStepOutlivesTheNodeWithoutASecondAttempt() {
    addStepThatWaitsForRelease();
    node.worker(saga);
    Run run = submit();
    begun.join();
    node.restart();
    released.complete(null);
    run.await();
    assertEquals(List.of(name), seen);
  }

  private Process startProcessWithRun(String workers) throws IOException {
    Saga.apply(hf, WorkerProcess.saga(name, workers, () -> "").definition());
    WorkerProcess.saga(name, workers, () -> "").start(hf, name, new WorkerProcess.Job());
    Process process = WorkerProcess.start(node.url(), name, workers, false);
    assertTrue(process.inputReader().lines().anyMatch("running"::equals));
    return process;
  }

  @Test
  void anotherWorkerGetsTheCallOfOneThatIsKilled() throws Exception {
    startProcessWithRun("brief").destroyForcibly().waitFor();
    node.worker(WorkerProcess.saga(name, "brief", () -> "second"));
    assertEquals("second", Run.of(hf, name).await().output("work", String.class));
  }

  @Test
  void theFirstSignalStopsAndTheSecondInterrupts() throws Exception {
    Process process = startProcessWithRun("workers");
    try {
      process.toHandle().destroy();
      awaitTrue(
          () ->
              Internals.get().send(hf, "GET", "/v1/workers", null).objects("workers").stream()
                  .anyMatch(it -> it.flag("stopping") && it.texts("sagas").contains(name + "@1")));
      process.toHandle().destroy();
      assertEquals(0, process.waitFor());
      assertEquals("interrupted", Run.of(hf, name).await().output("work", String.class));
    } finally {
      process.destroyForcibly();
    }
  }

  @Test
  void aSignalStopsAWebServerAfterItsWorker() throws Exception {
    Process process = WorkerProcess.start(node.url(), name, "workers", true);
    try {
      awaitTrue(
          () ->
              Internals.get().send(hf, "GET", "/v1/workers", null).objects("workers").stream()
                  .anyMatch(it -> it.texts("sagas").contains(name + "@1")));
      process.toHandle().destroy();
      assertTrue(process.waitFor(2, TimeUnit.MINUTES));
      assertEquals(143, process.exitValue());
    } finally {
      process.destroyForcibly();
    }
  }

  @Test
  void aSagaMovesFromTheRouteToWorkersAndEachVersionEndsWhereItBegan() throws SQLException {
    Saga<Job> onRoute = Saga.of(name, 1, "shop", Job.class).prefix("/" + name);
    List<Saga<Job>> versions =
        List.of(onRoute, Saga.of(name, 2, Job.class), Saga.of(name, 3, Job.class));
    Database ledger = Database.of(Stage.postgres().pool());
    Job job = new Job(List.of());
    SagaHandler handler = null;
    for (Saga<Job> version : versions) {
      version.add(Branch.waiting("go").signal("go"));
      version.external("a", Integer.class, ledger, call -> version.version());
      if (version.runsInWorkers()) {
        node.worker(version);
      } else {
        handler = SagaHandler.of(Service.unsigned(), version);
        Stage.SERVER.createContext("/" + name, new JdkHandler(handler));
      }
      assertEquals(List.of(), handler.register(hf));
      version.start(hf, name + version.version(), job);
    }
    for (int version = 1; version <= 3; version++) {
      Run run = versions.get(2).submit(hf, name + version, job);
      run.signal("go", null);
      assertEquals(version, run.await().output("a", Integer.class));
    }
  }
}
