package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.PausedException;
import dev.handfast.UnreachableException;
import dev.handfast.internal.UuidKey;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaCall;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.test.HandfastNode;
import dev.handfast.tests.TestDatabase;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Each default, with and without the edition. */
class EditionTest extends WorkerTestBase {
  private final Logger log = Logger.getLogger("dev.handfast");
  private final Level usualLevel = log.getLevel();
  private final List<String> logged = new CopyOnWriteArrayList<>();

  @BeforeEach
  void captureLog() {
    log.setLevel(Level.INFO);
    log.setFilter(entry -> !logged.add(entry.getLevel() + " " + entry.getMessage()));
  }

  @AfterEach
  void restoreLogger() {
    log.setLevel(usualLevel);
    log.setFilter(null);
  }

  private List<String> linesWith(String part) {
    return logged.stream().filter(line -> line.contains(part)).toList();
  }

  private static Handfast.Builder withEdition() {
    return Handfast.builder(node.url()).token("").edition(2027);
  }

  @Test
  void anUnknownEditionIsRefusedAtOnce() {
    assertHas(assertThrows(IllegalArgumentException.class, () -> saga.edition(2026)), "use 2027");
    assertThrows(IllegalArgumentException.class, () -> withEdition().edition(0));
    assertThrows(IllegalArgumentException.class, () -> HandfastNode.builder().edition(2028));
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void onlyTheSagasEditionMakesTheKeyAUuid(boolean onSaga) {
    assertEquals("ba7816bf-8f01-4fea-8141-40de5dae2223", UuidKey.of("abc"));
    (onSaga ? saga.edition(2027) : saga).external("card", this::noteKeys).undo(this::noteKeys);
    saga.add(Branch.waiting("check").require("size(input.items) == 0"));
    Worker worker = Worker.of(onSaga ? hf : withEdition().build(), saga).start();
    try (worker) {
      submit();
      assertEquals("aborted", node.settle(name));
    }
    String key = (String) seen.get(0);
    String uuid = onSaga ? key : UuidKey.of(key);
    assertEquals(List.of(key, uuid, key, uuid), seen);
    assertEquals(!onSaga, key.startsWith(name + "/"));
  }

  private void noteKeys(SagaCall<Job> call) {
    seen.addAll(List.of(call.key(), call.uuidKey()));
  }

  @Test
  void anOutputThatDoesNotFitPausesTheRun() {

    Saga<Job> paused = withMisfit(Saga.of(name, 2, Job.class).edition(2027));
    Saga<Job> released = withMisfit(Saga.of(name, 3, Job.class));
    Saga<Job> explicit =
        withMisfit(Saga.of(name, 4, Job.class).onExhausted(OnExhausted.ABORT).edition(2027));
    node.worker(paused, released, explicit);
    assertFalse(paused.definition().contains("on_exhausted"));
    Job job = new Job(List.of());
    assertThrows(PausedException.class, () -> paused.submit(hf, name + "-2", job).await());
    assertThrows(AbortedException.class, () -> released.submit(hf, name + "-3", job).await());
    assertThrows(AbortedException.class, () -> explicit.submit(hf, name + "-4", job).await());
  }

  interface Unreadable {
    int getId();
  }

  private static Saga<Job> withMisfit(Saga<Job> saga) {
    var card = saga.external("card", Unreadable.class, call -> () -> 7);
    saga.external("ship", call -> call.output(card)).needs(card).with(WorkerTestBase::once);
    return saga;
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void noConditionDecidesTheOutputOfAStepWithoutOne(boolean hasEdition) {
    (hasEdition ? saga.edition(2027) : saga).external("card", call -> {});
    saga.external("bill", call -> {}).with(step -> step.onlyIf("true || size(card) == 0"));
    node.worker(saga);
    assertEquals(hasEdition ? null : Map.of(), submit().await().output("card", Object.class));
  }

  @Test
  void aNullTestOfAStepThatMayNotRunIsRefused() {
    saga.edition(2027).external("card", call -> {}).with(step -> step.onRefusal("continue"));
    saga.external("bill", call -> {}).with(step -> step.onlyIf("card == null"));
    var refusal = assertThrows(RuntimeException.class, () -> node.worker(saga));
    assertTrue(refusal.getMessage().contains("`refused(card)`"), refusal.getMessage());
  }

  @Test
  void aWorkerSaysOnceWhatHasNoEdition() {
    saga.external("card", call -> {});
    Saga<Job> next = Saga.of(name, 2, Job.class).edition(2027);
    next.external("card", call -> {});
    Worker worker = Worker.of(hf, saga, next);
    worker.start().close();
    worker.start().close();
    Worker.of(hf, next).start().close();
    Worker.of(withEdition().build(), saga).start().close();
    Worker.of(withEdition().build(), next).start().close();
    String end = " the older defaults: see \"Editions\" in the manual";
    assertEquals(
        List.of(
            "INFO " + name + "@1 and its client have no edition, so they keep" + end,
            "INFO the client of " + name + "@2 has no edition, so it keeps" + end,
            "INFO " + name + "@1 has no edition, so it keeps" + end),
        linesWith("no edition"));
  }

  @Test
  void aWorkerStartsWithoutTheNodeUnlessThatIsOff() {
    saga.external("card", call -> {});
    node.kill();
    try (Worker worker = Worker.of(withEdition().build(), saga).start()) {
      assertFalse(worker.ended().isDone());
      worker.stop();
    }
    Handfast.Builder plain = Handfast.builder(node.url()).token("").timeout(Duration.ZERO);
    assertThrows(UnreachableException.class, Worker.of(plain.build(), saga)::start);
    Handfast off = plain.startWithoutNode(false).edition(2027).build();
    assertThrows(UnreachableException.class, Worker.of(off, saga)::start);
  }

  private static boolean isRemovingRows() {
    return Thread.getAllStackTraces().keySet().stream()
        .anyMatch(thread -> thread.getName().contains("old-rows"));
  }

  @Test
  void oldRowsAreRemovedUnlessTheyAreKeptOrTheRetentionIsShort() throws SQLException {
    TestDatabase database = TestDatabase.postgres(0);
    saga.transaction("open", Database.of(database.pool()), (db, call) -> {});
    Worker first = node.worker(saga);
    submit().await();
    first.close();
    node.advance(Duration.ofDays(3).plusHours(1));
    String rows = "SELECT count(*) FROM handfast_barrier";

    // Other tests' workers have closed, and their threads are ending.
    awaitTrue(() -> !isRemovingRows());
    for (Worker keeping :
        List.of(Worker.of(hf, saga), Worker.of(withEdition().build(), saga).keepBarrierRows())) {
      try (keeping) {
        keeping.start();
        assertFalse(isRemovingRows());
      }
    }

    var forgetful = HandfastNode.builder().edition(2027).setting("retention_ms", "3600000");
    try (HandfastNode other = forgetful.build()) {
      other.worker(saga);
      awaitTrue(() -> !linesWith("INFO the barrier's old rows stay").isEmpty());
    }
    assertEquals(List.of(), linesWith("WARNING the barrier"));
    assertEquals(1, database.number(rows));

    Worker removing = Worker.of(withEdition().build(), saga).start();
    try (removing) {
      awaitTrue(() -> database.number(rows) == 0);
    }
  }
}
