package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.annotation.JsonIgnore;
import dev.handfast.Branch;
import dev.handfast.Retry;
import dev.handfast.SagaRun;
import dev.handfast.saga.ExternalStep;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.service.Database;
import java.sql.SQLException;
import java.time.LocalDate;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.logging.Level;
import java.util.logging.Logger;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** Programs that may be correct run, and what is doubtful in them is logged. */
class WarningsTest extends WorkerTestBase {
  private static final LocalDate LAUNCH = LocalDate.now().minusDays(90);

  private final Logger log = Logger.getLogger("dev.handfast");
  private final Level usualLevel = log.getLevel();
  private final List<String> warnings = new CopyOnWriteArrayList<>();

  record Receipt(String id, @JsonIgnore String pin) {}

  record Pending(Future<?> charge) {}

  interface Unreadable {
    int getId();
  }

  record Report(Optional<LocalDate> since) {
    Report {
      since = Optional.of(since.orElse(LAUNCH));
    }
  }

  @BeforeEach
  void captureWarnings() {
    log.setLevel(Level.WARNING);
    log.setFilter(
        entry -> {
          warnings.add(entry.getMessage());
          return false;
        });
  }

  @AfterEach
  void restoreLogger() {
    log.setLevel(usualLevel);
    log.setFilter(null);
  }

  private long warningsWith(String... parts) {
    return warnings.stream()
        .filter(text -> text.contains(name) && Stream.of(parts).allMatch(text::contains))
        .count();
  }

  private <O> O charge(O output) {
    seen.add("card");
    return output;
  }

  private <O> ExternalStep<Job, O> card(Class<O> type, O output) {
    return saga.external("card", type, call -> charge(output))
        .with(branch -> easy(branch).retry(Retry.create().attempts(2)));
  }

  @Test
  void anOutputTravelsAsItsJsonWithOneWarningForAllRuns() {
    var card = card(Receipt.class, new Receipt("ch_1", "secret"));
    card.undo((call, output) -> seen.add(output.orElse(null)));
    saga.external("ship", call -> seen.add(call.output(card)))
        .needs(card)
        .with(WorkerTestBase::easy);
    saga.add(Branch.waiting("check").require("size(input.items) == 0"));
    abort();
    Receipt arrived = new Receipt("ch_1", null);
    assertEquals(List.of("card", arrived, arrived), seen);
    saga.submit(hf, name + "-2", new Job(List.of())).await();
    assertEquals(1, warningsWith("`card.pin`"));
    assertEquals(0, warningsWith("secret"));
  }

  @Test
  void anOutputThatNobodyTakesGetsItsWarningToo() {
    var card = card(Map.class, Map.of("counts", Map.of(101, 2)));
    node.worker(saga);
    assertEquals(Map.of("counts", Map.of("101", 2)), submit().output(card));
    assertEquals(1, warningsWith("`card.counts.101`"));
  }

  @Test
  void anUnreadableOutputRefusesOnlyTheStepThatTakesIt() {
    var card = card(Unreadable.class, () -> 7).undo(call -> seen.add("refund"));
    saga.external("ship", call -> seen.add(call.output(card))).needs(card);
    assertHas(abort(), "bad_input");
    assertEquals(List.of("card", "refund"), seen);
    assertEquals(1, warningsWith("`card` cannot be read"));
  }

  @Test
  void aStepIsDoneThoughItsOutputHasNoJson() {
    var card = card(Unreadable.class, () -> Integer.parseInt("closed"));
    node.worker(saga);
    Run run = submit();
    assertHas(assertThrows(IllegalStateException.class, () -> run.output(card)), "no JSON");
    assertEquals(List.of("card"), seen);
    assertEquals(1, warningsWith("`card` has no JSON"));
  }

  @Test
  void aTransactionStepThatCouldNotBeUndoneRollsBackOnce() throws SQLException {
    Unreadable output = () -> 7;
    saga.transaction(
            "card",
            Unreadable.class,
            Database.of(Stage.postgres().pool()),
            (db, call) -> {
              Stage.open(db, name);
              return charge(output);
            })
        .undo((db, call, own) -> seen.add("undo"));
    assertHas(abort(), "`card` cannot be read");
    assertEquals(List.of("card"), seen);
    assertEquals(0, Stage.accounts(Stage.postgres(), name));
  }

  @Test
  void aFutureInARecordIsStillNoOutput() {
    card(Pending.class, new Pending(begun));
    assertHas(abort(), "CompletableFuture, which is no output");
  }

  @Test
  void aConstantDefaultMayBeARecentDate() {
    Saga<Report> report = Saga.of(name, 1, Report.class);
    report.external("card", call -> seen.add(call.input().since().orElseThrow()));
    node.worker(report);
    hf.runSaga(SagaRun.of(name).input(Map.of()));
    hf.runSaga(SagaRun.of(name).input(Map.of()));
    assertEquals(List.of(LAUNCH, LAUNCH), seen);
    assertEquals(1, warningsWith("`input.since`"));
  }

  private void startWithFallback(ExternalStep<Job, ?> card, String condition) {
    card.with(branch -> branch.onRefusal("continue"));
    saga.external("invoice", call -> seen.add("invoice")).with(branch -> branch.onlyIf(condition));
    node.worker(saga);
  }

  @Test
  void aStepWithAnOutputTypeMayReturnNullToo() {
    Executable start = () -> startWithFallback(card(Map.class, null), "null == outputs['card']");
    assertHas(
        assertThrows(IllegalArgumentException.class, start),
        "may return nothing",
        "`refused(card)`",
        "`ran(card)`");
  }

  @Test
  void aConditionCanAskWhetherAStepRan() {
    startWithFallback(card(Void.class, null), "!ran(card) && input.items != null");
    assertNull(submit().await().output("card", Object.class));
    assertEquals(List.of("card"), seen);
    assertEquals(0, warningsWith("may return nothing"));
  }

  @Test
  void eachFindingIsLoggedWhenASagaIsStored() {
    Stream.of("card", "stock", "ship")
        .forEach(step -> saga.external(step, call -> {}).with(it -> it.compensation("none")));
    node.worker(saga);
    assertEquals(1, warningsWith("branch `card`", "(no_undo)"));
    assertEquals(1, warningsWith("branch `stock`", "(no_undo)"));
  }
}
