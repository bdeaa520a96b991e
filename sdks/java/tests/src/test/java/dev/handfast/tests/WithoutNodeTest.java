package dev.handfast.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.NewEvent;
import dev.handfast.OpenTransaction;
import dev.handfast.ProblemException;
import dev.handfast.Request;
import dev.handfast.RunFilter;
import dev.handfast.SagaRun;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.UnreachableException;
import dev.handfast.event.ConsumerGroup;
import dev.handfast.event.EventFilter;
import dev.handfast.event.EventStore;
import dev.handfast.event.GroupWorker;
import dev.handfast.event.ReadModel;
import dev.handfast.internal.Backoff;
import dev.handfast.lock.LockRequest;
import dev.handfast.lock.Locks;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.service.Service;
import dev.handfast.test.HandfastNode;
import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

/** A client's timeout here is longer than a test's, so a call that retries would fail its test. */
@Timeout(120)
class WithoutNodeTest {
  private static final Duration LONG = Duration.ofHours(1);

  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  record Letter(String to) {}

  private final Handfast hf = builder().failFast(true).build();

  private static Handfast.Builder builder() {
    return Handfast.builder(node.url()).token("").timeout(LONG);
  }

  private static Saga<Letter> saga(String name, String step) {
    Saga<Letter> saga = Saga.of(name, 1, Letter.class);
    saga.external(step, call -> {});
    return saga;
  }

  private static SagaHandler handler(String name, String signal) {
    Saga<Letter> saga = Saga.of(name, 1, "shop", Letter.class).deadline(LONG);
    return SagaHandler.of(
        Service.signed("s".repeat(32)), saga.add(Branch.waiting("w").signal(signal)));
  }

  @Test
  void workersConsumersAndRoutesStartAndConnectLater() throws Exception {
    Database database = Database.of(TestDatabase.postgres(0).pool());
    database.install();
    node.kill();
    var grouped = new CompletableFuture<String>();
    var projected = new CompletableFuture<String>();
    SagaHandler route = handler("served", "go");
    Saga<Letter> saga = saga("late", "send");
    ConsumerGroup group = ConsumerGroup.of("late", EventFilter.all());
    try (Worker worker = Worker.of(hf, saga).start();
        var consumer =
            GroupWorker.of(hf, group, event -> grouped.complete(event.stream())).start();
        var model =
            ReadModel.of(
                    hf,
                    "late",
                    EventFilter.all(),
                    database,
                    (db, event) -> projected.complete(event.stream()))
                .start()) {
      assertEquals(List.of(), route.register(hf));
      assertTrue(worker.isHealthy());
      assertFalse(route.registered().isDone());

      node.start();
      new EventStore(node.client()).append(NewEvent.of("letters", "Sent"));
      assertEquals("letters", grouped.get());
      assertEquals("letters", projected.get());
      route.registered().get();
      startOnceStored(saga).await();
      assertFalse(consumer.ended().isDone() || model.ended().isDone());
    }
  }

  private static Run startOnceStored(Saga<Letter> saga) {
    Backoff backoff = new Backoff(Duration.ofMillis(10), LONG);
    while (true) {
      try {
        return saga.submit(node.client(), saga.name(), new Letter("ann"));
      } catch (ProblemException e) {
        assertTrue(e.status() == 404 && backoff.pause(), e.getMessage());
      }
    }
  }

  @Test
  void aLateRefusalIsLoud() {
    node.worker(saga("taken", "send")).close();
    handler("taken-route", "go").register(hf);
    assertThrows(ProblemException.class, Worker.of(hf, saga("taken", "other"))::start);
    node.kill();
    Worker worker = Worker.of(hf, saga("taken", "other")).start();
    SagaHandler route = handler("taken-route", "other");
    route.register(hf);
    node.start();
    for (CompletableFuture<?> end : List.of(worker.ended(), route.registered())) {
      Throwable cause = assertThrows(ExecutionException.class, end::get).getCause();
      assertEquals("saga_version_taken", assertInstanceOf(ProblemException.class, cause).code());
    }
    assertFalse(worker.isHealthy());
    assertThrows(ProblemException.class, worker::close);
  }

  @Test
  void aStartThrowsOnRequestAndAWaitingOneCanBeClosed() {
    node.kill();
    Handfast plain = builder().timeout(Duration.ZERO).startWithoutNode(false).build();
    assertThrows(UnreachableException.class, Worker.of(plain, saga("never", "send"))::start);
    Worker.of(hf, saga("never", "send")).start().close();
    GroupWorker.of(hf, ConsumerGroup.existing("never"), event -> {}).start().close();
  }

  @Test
  void callsFailAtOnceUntilTheNodeIsBack() {
    node.kill();
    for (Executable call :
        List.<Executable>of(
            () -> hf.startSaga(SagaRun.of("a")),
            () -> hf.transaction(Request.create(), tx -> {}),
            () -> hf.signal("a", "paid", null),
            () -> hf.cancel("a", ""),
            () -> hf.listRuns(RunFilter.create()).iterator().hasNext(),
            () -> new EventStore(hf).append(NewEvent.of("a", "A")),
            () -> new Locks(hf).acquire(LockRequest.of("a")))) {
      assertThrows(UnreachableException.class, call);
    }
    node.start();
    Backoff backoff = new Backoff(Duration.ofMillis(10), LONG);
    while (!reachesNode()) {
      assertTrue(backoff.pause());
    }
    assertTrue(reachesNode());
  }

  private boolean reachesNode() {
    try {
      new EventStore(hf).lastPosition();
      return true;
    } catch (UnreachableException e) {
      return false;
    }
  }

  @Test
  void aCommitKeepsItsRetries() throws Exception {
    try (OpenTransaction tx = hf.open(Request.of("begun").deadline(LONG))) {
      node.kill();
      assertFalse(reachesNode());
      var restart = CompletableFuture.runAsync(node::start);
      // Whether the transaction outlives the crash or not, the caller learns the outcome.
      try {
        tx.commit();
      } catch (AbortedException e) {
        assertEquals("aborted", node.settle("begun"));
      }
      restart.get();
    }
  }

  @Test
  void aCallThatMayHaveArrivedStaysUnknown() {
    FakeService dying = new FakeService();
    dying.rule = (exchange, request) -> CompletableFuture.runAsync(dying::close).join();
    Handfast client =
        Handfast.builder(dying.url())
            .token("")
            .timeout(Duration.ofMillis(500))
            .failFast(true)
            .build();
    assertThrows(UnknownOutcomeException.class, () -> client.startSaga(SagaRun.of("a")));
  }

  @Test
  void aHandleFromTheOutboxWaitsForItsRunToAppear() throws Exception {
    Saga<Letter> saga = saga("pending", "send");
    Run run;
    try (Connection db = WithCommitTest.databases().get(0).pool().getConnection()) {
      db.setAutoCommit(false);
      run = saga.start(hf.withCommit(db), null, new Letter("ann"));
    }
    Duration brief = Duration.ofMillis(30);
    assertThrows(UnknownOutcomeException.class, () -> run.await(brief));
    assertThrows(ProblemException.class, () -> Run.of(hf, run.gid()).await(brief));
    node.kill();
    assertThrows(UnknownOutcomeException.class, () -> run.await(brief));
    var result = CompletableFuture.supplyAsync(run::await);
    node.start().worker(saga);
    saga.start(node.client(), run.gid(), new Letter("ann"));
    assertEquals(run.gid(), result.get().gid());
  }
}
