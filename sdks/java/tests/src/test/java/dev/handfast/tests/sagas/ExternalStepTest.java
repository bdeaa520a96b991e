package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.accounts;
import static dev.handfast.tests.sagas.Stage.open;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.saga.ExternalStep;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.Refused;
import dev.handfast.service.Service;
import dev.handfast.tests.TestDatabase;
import java.io.ByteArrayInputStream;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** External steps, called without a node. The conformance suite has their contract. */
@Timeout(120)
class ExternalStepTest {
  private static final String DATABASES = "dev.handfast.tests.sagas.Stage#databases";

  record Empty() {}

  private final String gid = Stage.newName();
  private final List<Object> undone = new CopyOnWriteArrayList<>();
  private Runnable duringUndo = () -> {};
  private Handler handler;

  private void serve(DataSource pool, ExternalStep.Action<Empty, Object> action) {
    Saga<Empty> saga = Saga.of("order", 1, "shop", Empty.class);
    saga.external("pay", Object.class, Database.of(pool), action)
        .undo(
            (call, output) -> {
              undone.add(output.orElse("nothing"));
              duringUndo.run();
            });
    handler = SagaHandler.of(Service.unsigned(), saga);
  }

  /** Returns the response's status and mark. */
  private String call(String kind) {
    var headers =
        Map.of("Handfast-Transaction", gid, "Handfast-Branch", "a", "Handfast-Call", kind);
    var body = new ByteArrayInputStream("{\"input\": {}}".getBytes(UTF_8));
    var response = handler.handle(new Handler.Request("POST", "/order/1/pay", headers::get, body));
    return response.status() + " " + response.headers().get("Handfast-Answer");
  }

  @ParameterizedTest
  @MethodSource(DATABASES)
  void aStepHasThePoolToItselfAndItsRowOutlivesItsError(TestDatabase database) {
    try (HikariDataSource pool = database.newPool(1)) {
      serve(
          pool,
          call -> {
            try (Connection own = pool.getConnection()) {
              open(own, gid);
            }
            throw new AssertionError("after the charge");
          });
      assertEquals(List.of("500 failed", "200 done"), List.of(call("do"), call("undo")));
    }
    assertEquals(List.of(1L, "nothing"), List.of(accounts(database, gid), undone.get(0)));
  }

  @Test
  void anUndoThatRefusesDoesNotPassForTheRefusalOfTheStep() throws SQLException {
    Runnable refuse =
        () -> {
          throw new Refused("no");
        };
    duringUndo = refuse;
    serve(
        Stage.postgres().pool(),
        call -> {
          refuse.run();
          return null;
        });
    assertEquals("500 failed", call("do"));
    duringUndo = () -> {};
    assertEquals(List.of("409 refused", "200 done"), List.of(call("do"), call("undo")));
    assertEquals(List.of("nothing", "nothing"), undone);
  }

  @Test
  void anInterruptStaysSetAndDoesNotLoseTheResult() throws SQLException {
    serve(
        Stage.postgres().pool(),
        call -> {
          Thread.currentThread().interrupt();
          return "charged";
        });
    assertEquals("200 done", call("do"));
    assertTrue(Thread.interrupted());
    assertEquals(List.of("200 done", List.of("charged")), List.of(call("undo"), undone));
  }

  @Test
  void aLateAttemptThatEndsDuringTheUndoIsUndoneAfterIt() throws Exception {
    TestDatabase database = Stage.postgres();
    String row = " WHERE gid = '" + gid + "'";
    var undoBegun = new CompletableFuture<Void>();
    var lateDoReturned = new CompletableFuture<Void>();
    var undoResponse = new AtomicReference<CompletableFuture<String>>();
    duringUndo =
        () -> {
          undoBegun.complete(null);
          lateDoReturned.join();
        };
    serve(
        database.pool(),
        call -> {
          // What a second attempt leaves that has taken this one for dead.
          database.execute(
              "UPDATE handfast_barrier SET begun = 'done', begun_answer = '\"second\"',"
                  + " ended_answer = NULL"
                  + row);
          undoResponse.set(
              CompletableFuture.supplyAsync(() -> call("undo"), task -> new Thread(task).start()));
          undoBegun.join();
          lateDoReturned.complete(null);
          return "first";
        });
    assertEquals(List.of("409 refused", "200 done"), List.of(call("do"), undoResponse.get().get()));
    assertEquals(List.of("second", "first"), undone);
  }
}
