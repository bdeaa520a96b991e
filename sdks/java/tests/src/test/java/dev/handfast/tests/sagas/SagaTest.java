package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.NODE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.ProblemException;
import dev.handfast.Retry;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.jackson.Jackson3Codec;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.service.Database;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Service;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.sql.SQLException;
import java.time.DayOfWeek;
import java.time.LocalDate;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import tools.jackson.databind.PropertyNamingStrategies;
import tools.jackson.databind.json.JsonMapper;

/** The types of sagas in code. The conformance suite has their contract. */
class SagaTest {
  @Retention(RetentionPolicy.RUNTIME)
  @interface Nullable {}

  enum Size {
    SMALL,
    LARGE
  }

  record Part(BigDecimal unitPrice, Optional<Size> size, List<Part> innerParts) {}

  record Everything(
      long serialNumber,
      double weight,
      boolean isGift,
      BigInteger huge,
      @Nullable String note,
      Set<DayOfWeek> days,
      Map<String, BigDecimal> taxes,
      LocalDate due,
      List<Part> parts) {}

  record Count(int count) {
    Count {
      if (count < 0) {
        throw new IllegalArgumentException("it is negative");
      }
    }
  }

  interface Unreadable {
    int getValue();
  }

  private final String name = Stage.newName();
  private final List<Object> seen = new CopyOnWriteArrayList<>();
  private Database database;

  @BeforeEach
  void connect() throws SQLException {
    database = Database.of(Stage.postgres().pool());
  }

  private <I> Saga<I> saga(Class<I> input) {
    return Saga.of(name, 1, "shop", input).prefix("/" + name).onExhausted(OnExhausted.ABORT);
  }

  private void deploy(Service service, Saga<?> saga) {
    SagaHandler handler = SagaHandler.of(service, saga);
    Stage.SERVER.createContext("/" + name, new JdkHandler(handler));
    handler.register(NODE.client());
  }

  @Test
  void anInputArrivesUnchangedWhateverTheCodecsNames() {
    var names = PropertyNamingStrategies.SNAKE_CASE;
    var codec = new Jackson3Codec(JsonMapper.builder().propertyNamingStrategy(names).build());
    Saga<Everything> saga = saga(Everything.class).locks(Template.of("n/{{input.serialNumber}}"));
    saga.transaction("a", database, (db, call) -> seen.add(call.input()))
        .with(WorkerTestBase::easy);
    var parts =
        saga.transaction(
                "b", BigDecimal.class, database, (db, call) -> call.item(Part.class).unitPrice())
            .with(branch -> branch.forEach("input.parts"))
            .with(WorkerTestBase::easy);
    saga.transaction("c", database, (db, call) -> seen.add(call.outputs(parts))).needs(parts);
    deploy(Stage.SERVICE.withJson(codec), saga);

    Part inner = new Part(new BigDecimal("1E+2000"), Optional.empty(), List.of());
    BigDecimal price = new BigDecimal("0.12345678901234567890");
    var input =
        new Everything(
            Long.MAX_VALUE,
            0.1,
            true,
            BigInteger.TEN.pow(30),
            null,
            Set.of(DayOfWeek.MONDAY),
            Map.of("{{gid}}", new BigDecimal("19.00")),
            LocalDate.of(2030, 1, 2),
            List.of(new Part(price, Optional.of(Size.LARGE), List.of(inner))));
    saga.run(Handfast.builder(NODE.url()).codec(codec).build(), name, input);
    assertEquals(List.of(input, List.of(price)), seen);
  }

  /** Applications have stored this schema, so another would stop them at start-up. */
  @Test
  void theSchemaOfATypeStaysTheSame() {
    String schema =
        """
        {"type": "object", "required": ["innerParts", "unitPrice"], "properties": {
          "unitPrice": {"type": "string", "examples": ["10"],
            "pattern": "^-?[0-9]+(\\\\.[0-9]+)?([eE][+-]?[0-9]+)?$"},
          "size": {"anyOf": [{"enum": ["LARGE", "SMALL"]}, {"type": "null"}]},
          "innerParts": {"type": "array", "items": {"type": "object"}}}}\
        """;
    assertEquals(Json.parse(schema), JsonObject.parse(saga(Part.class).definition()).get("input"));
  }

  @Test
  void aValueThatOnlyJavaRefusesAbortsTheRun() {
    Saga<Count> saga = saga(Count.class);
    saga.transaction("a", database, (db, call) -> seen.add(call.input()))
        .with(WorkerTestBase::easy);
    deploy(Stage.SERVICE, saga);
    for (long count : List.of(-1L, 1L << 32)) {
      SagaRun run = SagaRun.of(name).input(Map.of("count", count));
      var aborted = assertThrows(AbortedException.class, () -> NODE.client().runSaga(run));
      assertEquals("bad_input", JsonObject.parse(aborted.body().orElseThrow()).text("code"));
    }
    SagaRun empty = SagaRun.of(name).input(Map.of());
    assertEquals(
        "bad_input",
        assertThrows(ProblemException.class, () -> NODE.client().runSaga(empty)).code());
    assertEquals(List.of(), seen);
  }

  @Test
  void anOutputThatItsUndoCouldNotReadIsNotCommitted() throws SQLException {
    Saga<Count> saga = saga(Count.class);
    saga.transaction(
            "a",
            Unreadable.class,
            database,
            (db, call) -> {
              int value = Stage.open(db, name);
              return () -> value;
            })
        .undo((db, call, output) -> seen.add(output))
        .with(branch -> branch.retry(Retry.create().attempts(1)));
    deploy(Stage.SERVICE, saga);
    assertThrows(AbortedException.class, () -> saga.run(NODE.client(), name, new Count(1)));
    assertEquals("aborted", NODE.settle(name));
    assertEquals(0, Stage.accounts(Stage.postgres(), name));
  }

  @Test
  void anOutputThatIsMissingRefusesOnlyTheStepThatRequiresIt() {
    Saga<Count> saga = saga(Count.class);
    var skipped =
        saga.external("a.b", String.class, database, call -> "a")
            .with(branch -> branch.onlyIf("input.count > 1"))
            .with(WorkerTestBase::easy);
    saga.transaction("b", database, (db, call) -> seen.add(call.findOutput(skipped)))
        .needs(skipped)
        .with(WorkerTestBase::easy);
    saga.transaction("c", database, (db, call) -> seen.add(call.output(skipped))).needs(skipped);
    deploy(Stage.SERVICE, saga);
    var aborted =
        assertThrows(AbortedException.class, () -> saga.run(NODE.client(), name, new Count(1)));
    assertEquals(
        List.of(Optional.of("c"), Optional.empty()), List.of(aborted.branch(), seen.get(0)));
  }

  @Test
  void aMistakeInADeclarationIsFoundBeforeItIsServed() {
    var foreign = saga(Count.class).add(Branch.waiting("w").signal("s"), String.class);
    List<Consumer<Saga<Count>>> mistakes =
        List.of(
            saga -> saga.transaction("a/b", database, (db, call) -> {}),
            saga -> saga.transaction("a", database, (db, call) -> {}).needs(foreign),
            saga ->
                saga.afterCommit("a", database, (db, call) -> {})
                    .with(b -> b.action(Call.of("GET /"))),
            saga ->
                saga.transaction("a", database, (db, call) -> {})
                    .undo((db, call, none) -> {})
                    .with(Branch::noReturn),
            saga -> saga.locks("{{input.count}}"),
            saga -> saga.prefix("/a/.."),
            saga -> SagaHandler.of(Stage.SERVICE, saga, saga(Count.class)));
    for (var mistake : mistakes) {
      Saga<Count> saga = saga(Count.class);
      assertThrows(
          IllegalArgumentException.class,
          () -> {
            mistake.accept(saga);
            saga.definition();
          });
    }
    Saga<Count> served = saga(Count.class);
    assertTrue(SagaHandler.of(Stage.SERVICE, served).prefixes().contains("/" + name));
    assertThrows(IllegalStateException.class, () -> served.add(Branch.waiting("late")));
  }
}
