package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Handfast;
import dev.handfast.Receipt;
import dev.handfast.Request;
import dev.handfast.Template;
import dev.handfast.saga.MissingHandlersException;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.service.Database;
import dev.handfast.service.RetryLater;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

/** The undo of a wait gets the signals that its run does not use. */
class WaitUndoTest extends WorkerTestBase {
  private static final Branch WITHOUT_ID =
      Branch.waiting("paid").signal("payment").within(Duration.ofHours(1));
  private static final Branch PAID = WITHOUT_ID.id("data.charge");

  record Transfer(String charge, int amount) {}

  @Test
  void fastForwardRunsTheUndoOfEachUnusedSignal() {
    saga.addWait(PAID, Transfer.class)
        .undo(
            (call, paid) -> {
              if (call.attempt() == 1) {
                throw new RetryLater(Duration.ofMinutes(1));
              }
              seen.add(List.of(call.gid(), paid));
            })
        .undoTimeout(Duration.ofHours(5));
    saga.add(Branch.waiting("packed").signal("packed").within(Duration.ofHours(1)));
    node.worker(saga);
    submit();
    assertNull(hf.signal(name, "payment", new Transfer("a", 1)).unusedAs());
    assertEquals("aborted", node.fastForward(name));
    assertEquals(List.of(List.of(name, new Transfer("a", 1))), seen);

    Receipt late = hf.signal(name, "payment", new Transfer("b", 2));
    assertEquals("committed", node.fastForward(late.unusedAs()));
    assertEquals(List.of(name, new Transfer("b", 2)), seen.getLast());
  }

  @Test
  void aWaitOfAPlainTransactionHasAnUndo() {
    Call refund = Call.of("POST /mail").body(Template.of("{{paid.charge}}"));
    hf.start(Request.of(name).branches(PAID.resource("shop").undo(refund)));
    hf.signal(name, "payment", new Transfer("a", 1));
    Receipt second = hf.signal(name, "payment", new Transfer("b", 2));
    assertTrue(second.unusedAs().startsWith(name), second.toString());
    node.settle(name);
    assertEquals("\"b\"", Stage.MAIL.get(name));
  }

  @Test
  void aMistakeIsNamed() {
    assertMistake(WITHOUT_ID, "give it an id");
    assertMistake(PAID.resource("shop"), "`resource` is no option");
    assertMistake(Branch.step("paid", "shop"), "is no wait");
  }

  private void assertMistake(Branch branch, String text) {
    Saga<Job> wrong = Saga.of(name, 1, Job.class);
    wrong.addWait(branch, Transfer.class).undo((call, paid) -> {});
    assertHas(assertThrows(IllegalArgumentException.class, wrong::definition), "`paid`", text);
  }

  @Test
  void aRouteMustKeepTheUndoOfAnOpenWait() throws SQLException {
    Handfast client = Stage.NODE.client();
    register(client, 1).start(client, name, new Job(List.of()));
    assertHas(assertThrows(MissingHandlersException.class, () -> register(client, 2)), "paid");
  }

  private Saga<Job> register(Handfast client, int version) throws SQLException {
    Saga<Job> onRoute = Saga.of(name, version, "shop", Job.class).prefix("/" + name);
    Database database = Database.of(Stage.postgres().pool());
    onRoute.addWait(PAID, Transfer.class).undo(database, (sql, call, paid) -> {});
    SagaHandler.of(Stage.SERVICE, onRoute).register(client);
    return onRoute;
  }
}
