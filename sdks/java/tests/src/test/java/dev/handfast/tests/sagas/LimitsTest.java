package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.Request;
import dev.handfast.Retry;
import dev.handfast.StepLimit;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.RetryLater;
import dev.handfast.service.Service;
import dev.handfast.test.HandfastNode;
import java.io.InputStream;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

/** The limits of steps, and functions that ask to be called later. */
class LimitsTest extends WorkerTestBase {
  private static final Duration SOON = Duration.ofMillis(100);

  private final AtomicInteger calls = new AtomicInteger();

  /** Null stands for no limit. */
  private Saga<Job> limited(StepLimit limit) {
    Saga<Job> declared = Saga.of(name, 1, Job.class);
    var charge = declared.external("charge", String.class, call -> "paid");
    var mail = declared.afterCommit("mail", call -> {});
    charge.onExhausted(OnExhausted.PAUSE);
    if (limit != null) {
      charge.limit(limit);
      mail.limit(limit);
    }
    return declared;
  }

  private JsonObject storedStepOptions(Handfast client) {
    JsonObject stored = Internals.get().send(client, "GET", "/v1/sagas/" + name, null);
    return stored.object("definition").object("defaults").object("steps");
  }

  private void assertDeploys(StepLimit limit, String expected) {
    Worker.of(hf, limited(limit)).start().close();
    assertEquals(Json.parse(expected), storedStepOptions(hf).map());
  }

  @Test
  void limitsAreAddedChangedAndRemovedWithoutANewVersion() {
    String without = "{\"charge\": {\"on_exhausted\": \"pause\"}}";
    String with =
        """
        {"charge": {"on_exhausted": "pause", "limit": %s}, "mail": {"limit": %<s}}
        """;
    StepLimit three = StepLimit.create().concurrency(3);
    assertDeploys(null, without);
    assertDeploys(three, with.formatted("{\"concurrency\": 3}"));
    assertDeploys(three.rate("5/s"), with.formatted("{\"concurrency\": 3, \"rate\": \"5/s\"}"));
    assertDeploys(null, without);
  }

  @Test
  void aWorkerThatMayNotChangeALimitWarnsAndStarts() {
    String operator = "operator-" + "0123456789abcdef".repeat(2);
    String writer = "writer-" + "fedcba9876543210".repeat(2);
    HandfastNode own =
        HandfastNode.builder()
            .setting("auth.tokens.operator.role", "operate")
            .setting("auth.tokens.operator.token_env", "OPERATOR")
            .setting("auth.tokens.writer.role", "write")
            .setting("auth.tokens.writer.token_env", "WRITER")
            .env("OPERATOR", operator)
            .env("WRITER", writer)
            .token(operator)
            .build();
    try (own) {
      own.start();
      Worker.of(own.client(), limited(StepLimit.create().concurrency(1))).start().close();
      Handfast client = Handfast.builder(own.url()).token(writer).build();
      assertEquals(List.of(), limitWarningsAtStart(client, 1));
      assertEquals(1, limitWarningsAtStart(client, 2).size());
      JsonObject limit = storedStepOptions(own.client()).object("charge").object("limit");
      assertEquals(1, limit.number("concurrency"));
    }
  }

  private List<String> limitWarningsAtStart(Handfast client, int concurrency) {
    List<String> warnings = new CopyOnWriteArrayList<>();
    Logger log = Logger.getLogger("dev.handfast");
    Level level = log.getLevel();
    log.setLevel(Level.WARNING);
    log.setFilter(
        line -> {
          warnings.add(line.getMessage());
          return false;
        });
    try {
      Worker.of(client, limited(StepLimit.create().concurrency(concurrency))).start().close();
    } finally {
      log.setFilter(null);
      log.setLevel(level);
    }
    return warnings.stream().filter(text -> text.contains("keeps other limits")).toList();
  }

  @Test
  void onlyASagaHasLimits() {
    Branch step = Branch.step("charge", "shop").limit(StepLimit.create().rate("5/s"));
    Request request = Request.of(name).branches(step);
    var thrown = assertThrows(IllegalArgumentException.class, () -> hf.run(request));
    assertHas(thrown, "limit is only for the steps of a Saga");
  }

  /** Adds a step with one attempt, which asks twice to be called later. */
  private void addBusyStep(Saga<Job> declared) throws SQLException {
    declared
        .transaction(
            "book",
            Integer.class,
            Database.of(Stage.postgres().pool()),
            (connection, call) -> {
              Stage.open(connection, name + "-" + calls.incrementAndGet());
              return switch (calls.get()) {
                case 1 -> throw new RetryLater(SOON, "no quota");
                case 2 -> throw new ExecutionException(new RetryLater(Duration.ZERO));
                default -> calls.get();
              };
            })
        .with(WorkerTestBase::once);
  }

  private void assertBusyStepCommitsOnce(Saga<Job> declared) throws SQLException {
    declared.submit(hf, name, new Job(List.of())).await();
    assertEquals(3, calls.get());
    assertEquals(1, Stage.accounts(Stage.postgres(), name));
  }

  private Saga<Job> sagaOnRoute() {
    return Saga.of(name, 1, "shop", Job.class).prefix("/" + name).onExhausted(OnExhausted.ABORT);
  }

  private void serve(Saga<Job> declared) {
    SagaHandler handler = SagaHandler.of(Service.unsigned(), declared);
    Stage.SERVER.createContext("/" + name, new JdkHandler(handler));
    handler.register(hf);
  }

  @Test
  void retryingLaterInAWorkerUsesNoAttempt() throws SQLException {
    addBusyStep(saga);
    node.worker(saga);
    assertBusyStepCommitsOnce(saga);
  }

  @Test
  void retryingLaterOnTheRouteUsesNoAttempt() throws SQLException {
    Saga<Job> served = sagaOnRoute();
    addBusyStep(served);
    serve(served);
    assertBusyStepCommitsOnce(served);
  }

  @Test
  void anExternalStepThatOnlyRetriesLaterIsUndoneWhenItsTimeIsOver() throws SQLException {
    Saga<Job> served = sagaOnRoute();
    Retry briefly = Retry.create().attempts(1).within(Duration.ofSeconds(2));
    served
        .external(
            "charge",
            String.class,
            Database.of(Stage.postgres().pool()),
            call -> {
              calls.incrementAndGet();
              throw new RetryLater(SOON);
            })
        .undo((call, output) -> note("undone"))
        .with(branch -> branch.retry(briefly));
    serve(served);
    Job job = new Job(List.of());
    assertThrows(AbortedException.class, () -> served.submit(hf, name, job).await());
    assertEquals("aborted", node.settle(name));
    assertTrue(calls.get() > 1, "it was called only once");
    assertEquals(List.of("undone"), seen);
  }

  private void note(String event) {
    seen.add(event);
  }

  @Test
  void aHandlerThatRetriesLaterNamesTheTime() {
    Handler handler =
        Service.unsigned()
            .withoutBarrier(
                call -> {
                  throw new RetryLater(Duration.ofMillis(1500));
                });
    var headers =
        Map.of("Handfast-Transaction", name, "Handfast-Branch", "charge", "Handfast-Call", "do");
    Handler.Response response =
        handler.handle(
            new Handler.Request("POST", "/", headers::get, InputStream.nullInputStream()));
    assertEquals(425, response.status());
    assertEquals("in-progress", response.headers().get("Handfast-Answer"));
    assertEquals("1.5", response.headers().get("Retry-After"));
  }
}
