package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.NODE;
import static dev.handfast.tests.sagas.WorkerTestBase.assertHas;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.Request;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.Worker;
import dev.handfast.service.CallHook;
import dev.handfast.service.Database;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Refused;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;

/** The hook around each function sees its call and its exception, and changes no result. */
class CallHookTest {
  private static final String TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";

  record Job() {}

  private final String name = Stage.newName();
  private final Handfast hf =
      Handfast.builder(NODE.url())
          .token("")
          .trace(
              () ->
                  Map.of(
                      "traceparent", "00-" + TRACE + "-00f067aa0ba902b7-01", "tracestate", "a=b"))
          .build();
  private final Refused refusal = new Refused("sold out");
  private final List<Object> seen = new CopyOnWriteArrayList<>();

  /** It swallows an exception, and fails after a success, because it runs `next` again. */
  private final CallHook contrary =
      (call, next) -> {
        seen.add(call.verb() + " " + call.step() + " " + call.attempt() + " " + call.tracestate());
        try {
          next.run();
        } catch (Refused e) {
          seen.add(e);
          return;
        }
        next.run();
      };

  private Saga<Job> declare(Saga<Job> saga) throws SQLException {
    Database database = Database.of(Stage.postgres().pool());
    saga.external(
            "hold", Boolean.class, database, call -> seen.add(call.traceparent().split("-")[1]))
        .undo(call -> {});
    saga.transaction(
        "book",
        database,
        (db, call) -> {
          throw refusal;
        });
    return saga;
  }

  private void assertHooked(Saga<Job> saga) {
    assertThrows(AbortedException.class, () -> saga.run(hf, name, new Job()));
    assertEquals("aborted", NODE.settle(name));
    assertEquals(
        List.of("do hold 1 a=b", TRACE, "do book 1 a=b", refusal, "undo hold 1 a=b"), seen);
  }

  @Test
  void inAWorker() throws SQLException {
    Saga<Job> saga = declare(Saga.of(name, 1, Job.class));
    Worker worker = Worker.of(hf, saga).aroundCall(contrary).start();
    try (worker) {
      assertHooked(saga);
    }
  }

  @Test
  void onTheRoute() throws SQLException {
    Saga<Job> saga = declare(Saga.of(name, 1, "shop", Job.class).prefix("/" + name));
    var handler = SagaHandler.of(Stage.SERVICE.aroundCall(contrary), saga);
    Stage.SERVER.createContext("/" + name, new JdkHandler(handler));
    handler.register(hf);
    assertHooked(saga);
  }

  @Test
  void inAHandler() throws SQLException {
    var handler =
        Stage.SERVICE
            .aroundCall(contrary)
            .step(Database.of(Stage.postgres().pool()), (db, call) -> 7);
    Stage.SERVER.createContext("/" + name, new JdkHandler(handler));
    Branch step = Branch.step("pay", "shop").action(Call.of("POST /" + name));
    assertEquals(7, hf.run(Request.of(name).branches(step)).output("pay", Integer.class));
    assertEquals(List.of("do /" + name + " 1 a=b"), seen);
  }

  @Test
  void withoutNextTheAttemptFails() {
    Saga<Job> saga = Saga.of(name, 1, Job.class).onExhausted(OnExhausted.ABORT);
    saga.external("hold", call -> {}).with(WorkerTestBase::once);
    CallHook refusing =
        (call, next) -> {
          throw refusal;
        };
    Worker worker = Worker.of(hf, saga).aroundCall(refusing).start();
    try (worker) {
      assertHas(
          assertThrows(AbortedException.class, () -> saga.run(hf, name, new Job())),
          "has not run `next`");
    }
  }
}
