package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.springframework.data.domain.PageRequest;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.RestClient;

/** Spring's own managers are the specification: the same rows, messages and exception types. */
class ComparisonTest {
  /** The scenarios that Handfast refuses, with a part of what it says. */
  private static final Map<String, String> REFUSALS =
      Map.of(
          "aCaughtErrorOfPostgres", "current transaction is aborted",
          "aCalledMethodSendsATransactedMessage", "Add a delivery",
          "anUnjoinedSessionPersists", "unsaved changes",
          "anUnjoinedSessionRemoves", "unsaved changes",
          "anUnjoinedSessionChangesACollection", "unsaved changes",
          "anUnjoinedSessionOutlastsItsChange", "unsaved changes",
          "anUnjoinedSessionClearsAnInsert", "cleared unsaved changes",
          "aCalledServiceRunsNever", "use NOT_SUPPORTED",
          "aCalledServiceRunsNeverInsideSupports", "propagation 'never'");

  private static Clinic spring;
  private static Clinic handfast;

  private record Observed(List<Object> facts, Throwable failure) {}

  @BeforeAll
  static void start() {
    Shop shop = Shop.get();
    String visits = "CREATE TABLE visit (id varchar(64), n int, UNIQUE (id, n)";
    shop.ledger.observer().execute(visits + " INITIALLY DEFERRED); CREATE TABLE seat (n int)");
    shop.stock.observer().execute(visits + ")");
    String addVisit = "CREATE FUNCTION add_visit(who varchar(64)) RETURNS int ";
    String insert = "INSERT INTO visit VALUES (who, 7);";
    shop.ledger.observer().execute(addVisit + "LANGUAGE sql AS '" + insert + " SELECT 7'");
    shop.stock.observer().execute(addVisit + "DETERMINISTIC BEGIN " + insert + " RETURN 7; END");
    spring = new Clinic(false, shop.ledger.jdbcUrl());
    handfast = new Clinic(true, shop.ledger.jdbcUrl());
  }

  @AfterAll
  static void stop() {
    spring.close();
    handfast.close();
  }

  private static Observed observe(Method scenario, Clinic clinic, Function<Trial, Object> scenarios)
      throws IllegalAccessException {
    var trial = new Trial(clinic);
    Throwable failure = null;
    try {
      scenario.invoke(scenarios.apply(trial));
    } catch (InvocationTargetException e) {
      failure = e.getCause();
    }
    assertEquals(Map.of(), TransactionSynchronizationManager.getResourceMap());
    assertFalse(TransactionSynchronizationManager.isSynchronizationActive());
    String ending = failure == null ? "returned" : failure.getClass().getName();
    return new Observed(List.of(ending, trial.seen, trial.rows()), failure);
  }

  /** Under Handfast, it runs as a local transaction, and then with a second participant. */
  private static void compare(Method scenario, BiFunction<Trial, Runnable, Object> scenarios)
      throws IllegalAccessException {
    Observed expected = observe(scenario, spring, trial -> scenarios.apply(trial, () -> {}));
    for (Runnable extend : List.<Runnable>of(() -> {}, handfast::addSecondParticipant)) {
      Observed actual = observe(scenario, handfast, trial -> scenarios.apply(trial, extend));
      String refusal = REFUSALS.get(scenario.getName());
      if (refusal != null) {
        assertNull(expected.failure);
        assertNotNull(actual.failure);
        ShopTestBase.assertSays(refusal, actual.failure);
      } else {
        assertAlike(scenario, expected, actual);
      }
    }
  }

  private static void compareSnapshots(Method scenario, boolean isMysql)
      throws IllegalAccessException {
    Function<Trial, Object> scenarios = trial -> new SnapshotScenarios(trial, isMysql);
    Observed expected = observe(scenario, spring, scenarios);
    assertNull(expected.failure);
    assertAlike(scenario, expected, observe(scenario, handfast, scenarios));
  }

  private static void assertAlike(Method scenario, Observed expected, Observed actual) {
    if (!expected.facts.equals(actual.facts)) {
      String change = expected.facts + " became " + actual.facts;
      throw new AssertionError(scenario.getName() + ": " + change, actual.failure);
    }
  }

  private static Stream<Method> scenariosOf(Class<?> type) {
    return Arrays.stream(type.getDeclaredMethods())
        .filter(method -> Modifier.isPublic(method.getModifiers()))
        .sorted(Comparator.comparing(Method::getName));
  }

  @TestFactory
  Stream<DynamicTest> eachScenarioEndsAsUnderSpring() {
    return scenariosOf(Scenarios.class)
        .map(scenario -> dynamicTest(scenario.getName(), () -> compare(scenario, Scenarios::new)));
  }

  @TestFactory
  Stream<DynamicTest> eachSessionScenarioEndsAsUnderSpring() {
    return scenariosOf(SessionScenarios.class)
        .map(one -> dynamicTest(one.getName(), () -> compare(one, SessionScenarios::new)));
  }

  @TestFactory
  Stream<DynamicTest> eachSnapshotScenarioEndsAsUnderSpring() {
    return scenariosOf(SnapshotScenarios.class)
        .flatMap(
            one ->
                Stream.of(
                    dynamicTest(one.getName() + "InPostgres", () -> compareSnapshots(one, false)),
                    dynamicTest(one.getName() + "InMysql", () -> compareSnapshots(one, true))));
  }

  /** The application's own tests. */
  private static void checkClinic(Clinic clinic) throws Exception {
    var trial = new Trial(clinic);
    var http = RestClient.create(clinic.url + "/owners/" + trial.id);
    http.post().retrieve().toBodilessEntity();
    http.post().uri("/pets/Rex").retrieve().toBodilessEntity();
    var tooLong = http.post().uri("/pets/" + "x".repeat(21)).retrieve();
    assertThrows(HttpServerErrorException.class, tooLong::toBodilessEntity);
    assertEquals("9 [Rex]", http.get().retrieve().body(String.class));
    // As a test with @Transactional, which always rolls back.
    var status = clinic.manager.getTransaction(null);
    trial.register();
    var page = clinic.owners.findByNameStartingWith(trial.id, PageRequest.of(0, 1));
    assertEquals(2, page.getTotalElements());
    clinic.manager.rollback(status);
    clinic.owners.delete(trial.owner());
    assertNull(trial.owner());
  }

  @Test
  void theClinicPassesItsTestsOnPostgresAndH2WithoutTheNode() throws Exception {
    Shop.get().proxy.paths.clear();
    checkClinic(spring);
    checkClinic(handfast);
    try (var onH2 = new Clinic(true, Clinic.newH2())) {
      checkClinic(onH2);
      var trial = new Trial(onH2);
      Methods.Work both =
          () -> {
            trial.owner();
            onH2.addSecondParticipant();
          };
      var refusal = assertThrows(IllegalTransactionStateException.class, () -> trial.write(both));
      ShopTestBase.assertSays("only PostgreSQL, MariaDB and MySQL", refusal);
    }
    assertEquals(List.of(), Shop.get().proxy.paths);
  }
}
