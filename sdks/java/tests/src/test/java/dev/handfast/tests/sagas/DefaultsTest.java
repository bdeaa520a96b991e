package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.PausedException;
import dev.handfast.Request;
import dev.handfast.SagaRun;
import dev.handfast.UnreachableException;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.RetryRequest;
import dev.handfast.internal.UuidKey;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaCall;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Refused;
import dev.handfast.service.RetryLater;
import dev.handfast.service.Service;
import dev.handfast.test.HandfastNode;
import dev.handfast.tests.TestDatabase;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** What a program gets that sets no option. */
class DefaultsTest extends WorkerTestBase {
  private static final Job JOB = new Job(List.of());

  private final Saga<Job> plain = Saga.of(name, 1, Job.class);

  interface Unreadable {
    int getId();
  }

  record Checked(String note) {
    Checked {
      if (note.equals("odd")) {
        throw new Refused("a validator that is wrong");
      }
    }
  }

  private static Handfast.Builder builder() {
    return Handfast.builder(node.url()).token("");
  }

  @Test
  void onlyOneEditionIsAcceptedAndItChangesNothing() {
    assertHas(assertThrows(IllegalArgumentException.class, () -> saga.edition(2026)), "use 2027");
    assertThrows(IllegalArgumentException.class, () -> builder().edition(0));
    assertThrows(IllegalArgumentException.class, () -> HandfastNode.builder().edition(2028));
    assertEquals(2027, JsonObject.parse(plain.definition()).number("edition"));
    assertEquals(plain.definition(), plain.edition(2027).definition());
  }

  /** Stores it as an SDK of 0.6.0 does. */
  private void storeWithoutEdition(Saga<Job> old) {
    Map<String, Object> definition = new HashMap<>(JsonObject.parse(old.definition()).map());
    definition.remove("edition");
    Internals.get().send(hf, "PUT", "/v1/sagas/" + name, definition);
  }

  private void noteKey(SagaCall<Job> call) {
    seen.add(call.key());
  }

  @ParameterizedTest
  @ValueSource(strings = {"new worker", "old worker", "new route", "old route"})
  void theStoredVersionDecidesTheKey(String kind) throws SQLException {
    assertEquals("ba7816bf-8f01-4fea-8141-40de5dae2223", UuidKey.of("abc"));
    boolean isOld = kind.startsWith("old");
    Saga<Job> order =
        kind.endsWith("worker") ? plain : Saga.of(name, 1, "shop", Job.class).prefix("/" + name);
    Database database = Database.of(Stage.postgres().pool());
    order
        .external(
            "card", String.class, database, call -> seen.add(call.key()) ? call.uuidKey() : "")
        .undo((call, uuid) -> seen.addAll(List.of(call.key(), uuid.orElseThrow())));
    order.add(Branch.waiting("check").require("size(input.items) > 0"));
    if (isOld) {
      storeWithoutEdition(order);
    }
    if (order.runsInWorkers()) {
      node.worker(order);
    } else {
      SagaHandler handler = SagaHandler.of(Service.unsigned(), order);
      Stage.SERVER.createContext("/" + name, new JdkHandler(handler));
      handler.register(hf);
    }
    assertThrows(AbortedException.class, () -> order.run(hf, name, JOB));
    assertEquals("aborted", node.settle(name));
    String key = (String) seen.getFirst();
    assertEquals(isOld, key.startsWith(name + "/"));
    assertEquals(List.of(key, key, isOld ? UuidKey.of(key) : key), seen);
  }

  private void addNullTest() {
    plain.external("card", this::noteKey).undo(call -> {}).with(step -> step.onRefusal("continue"));
    plain.external("bill", call -> seen.add("bill")).with(step -> step.onlyIf("card == null"));
  }

  @Test
  void aNullTestOfAStepThatMayNotRunIsRefused() {
    addNullTest();
    assertHas(assertThrows(RuntimeException.class, () -> node.worker(plain)), "`refused(card)`");
  }

  @Test
  void anOpenRunOfAVersionWithoutAnEditionKeepsItsPlaceholder() {
    addNullTest();
    storeWithoutEdition(plain);
    plain.start(hf, name, JOB);
    node.worker(plain);
    assertEquals("committed", node.settle(name));
    assertEquals(1, seen.size(), "the fallback has run after a success");
  }

  @Test
  void noConditionDecidesTheOutputOfAStepWithoutOne() {
    plain.external("card", call -> {}).undo(call -> {});
    plain.external("bill", call -> {}).with(step -> step.onlyIf("true || size(card) == 0"));
    node.worker(plain);
    assertNull(plain.run(hf, name, JOB).output("card", Object.class));
  }

  @Test
  void anOutputThatDoesNotFitPausesTheRun() {
    Saga<Job> aborting = withMisfit(Saga.of(name, 2, Job.class).onExhausted(OnExhausted.ABORT));
    node.worker(withMisfit(plain), aborting);
    assertFalse(plain.definition().contains("on_exhausted"));
    assertThrows(PausedException.class, () -> plain.run(hf, name, JOB));
    assertHas(
        assertThrows(AbortedException.class, () -> aborting.run(hf, name + "-2", JOB)),
        "bad_input");
  }

  private static Saga<Job> withMisfit(Saga<Job> saga) {
    var card = saga.external("card", Unreadable.class, call -> () -> 7).undo(call -> {});
    saga.external("ship", call -> call.output(card)).needs(card).with(WorkerTestBase::once);
    return saga;
  }

  @Test
  void aValidatorOfTheInputPausesTheRun() {
    Saga<Checked> checked = Saga.of(name, 1, Checked.class);
    checked.external("card", call -> {}).with(WorkerTestBase::once);
    node.worker(checked);
    SagaRun run = SagaRun.of(name).input(Map.of("note", "odd"));
    assertThrows(PausedException.class, () -> hf.runSaga(run));
  }

  @Test
  void aSignalThatDoesNotFitPausesTheRun() {
    var paid =
        plain.add(Branch.waiting("paid").signal("paid").within(Duration.ofDays(1)), Job.class);
    plain.external("ship", call -> call.output(paid)).needs(paid).with(WorkerTestBase::once);
    node.worker(plain.deadline(Duration.ofDays(2)));
    var run = plain.submit(hf, name, JOB);
    run.signal("paid", "no job");
    assertThrows(PausedException.class, run::await);
  }

  @Test
  void anUndoDoesNotTakeAnOutputWithoutJsonForNone() {
    plain.external("card", Double.class, call -> Double.NaN).undo((call, it) -> seen.add(it));
    plain.add(Branch.waiting("check").require("size(input.items) > 0"));
    node.worker(plain);
    assertThrows(AbortedException.class, () -> plain.run(hf, name, JOB));
    awaitTrue(() -> !seen.isEmpty() || firstBranch().text("state").equals("stuck"));
    assertEquals(List.of(), seen);
    String shown = firstBranch().map().toString();
    assertTrue(shown.contains("output"), shown);
  }

  private JsonObject firstBranch() {
    JsonObject run = Internals.get().send(hf, "GET", "/v1/transactions/" + name, null);
    return run.objects("branches").getFirst();
  }

  @Test
  void aStepThatGoesOnAfterAConflictRunsAgain() throws SQLException {
    var attempts = new AtomicInteger();
    plain.transaction(
        "open",
        Database.of(Stage.postgres().pool()),
        (db, call) -> {
          Savepoint before = db.setSavepoint();
          try {
            if (attempts.incrementAndGet() == 1) {
              db.createStatement().execute("DO $$ BEGIN RAISE serialization_failure; END $$");
            }
            Stage.open(db, name);
          } catch (SQLException ignored) {
            db.rollback(before);
          }
        });
    node.worker(plain);
    plain.start(hf, name, JOB);
    assertEquals("committed", node.fastForward(name));
    assertEquals(1, Stage.accounts(Stage.postgres(), name));
  }

  @Test
  void aWaitFollowsTheTriesOfABlock() {
    var tries = new AtomicInteger();
    hf.retry(
        Request.of(name),
        2,
        tx -> {
          if (tries.incrementAndGet() == 1) {
            throw new SQLException("a conflict", "40001");
          }
        });
    assertEquals(name + ":try2", hf.await(name, Duration.ofMinutes(1)).gid());
    assertThrows(AbortedException.class, () -> hf.transaction(Request.of(name), tx -> {}));
  }

  @Test
  void retryLaterKeepsALongTime() {
    Duration month = Duration.ofDays(30);
    assertEquals(month.toMillis(), RetryRequest.in(new RetryLater(month)).orElseThrow().afterMs());
  }

  @Test
  void aWorkerStartsWithoutTheNodeUnlessThatIsOff() {
    plain.external("card", call -> {});
    node.kill();
    try (Worker worker = Worker.of(builder().build(), plain).start()) {
      assertFalse(worker.ended().isDone());
      worker.stop();
    }
    Handfast off = builder().timeout(Duration.ZERO).startWithoutNode(false).build();
    assertThrows(UnreachableException.class, Worker.of(off, plain)::start);
  }

  private static List<Thread> blankingThreads() {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getName().contains("old-rows"))
        .toList();
  }

  @Test
  void oldRowsAreBlankedUnlessTheyAreKept() throws SQLException {
    TestDatabase database = TestDatabase.postgres(0);
    plain.transaction("open", Database.of(database.pool()), (db, call) -> {});
    // Those of other tests' workers may still be ending.
    List<Thread> others = blankingThreads();
    Worker keeping = Worker.of(hf, plain).keepBarrierRows().start();
    try (keeping) {
      assertTrue(others.containsAll(blankingThreads()));
    }
    Worker blanking = Worker.of(hf, plain).start();
    try (blanking) {
      assertFalse(others.containsAll(blankingThreads()));
    }
  }
}
