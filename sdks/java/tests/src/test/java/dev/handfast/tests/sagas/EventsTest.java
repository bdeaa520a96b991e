package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.NODE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Expect;
import dev.handfast.Handfast;
import dev.handfast.NewEvent;
import dev.handfast.ProblemException;
import dev.handfast.Request;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.event.ConsumerGroup;
import dev.handfast.event.EventConsumer;
import dev.handfast.event.EventFilter;
import dev.handfast.event.EventStore;
import dev.handfast.event.GroupWorker;
import dev.handfast.event.ReadModel;
import dev.handfast.event.StoredEvent;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.Internals;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.barrier.ProjectionRow;
import dev.handfast.saga.Saga;
import dev.handfast.service.Database;
import dev.handfast.service.Refused;
import dev.handfast.tests.Pages;
import dev.handfast.tests.TestDatabase;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Also runs the examples of docs/reference/java-events.md. The conformance suite has the kills. */
@Timeout(120)
class EventsTest {
  private final Handfast hf = NODE.client();
  private final EventStore events = new EventStore(hf);
  private final String name = Stage.newName();

  record Change(long amount) {}

  record Transfer(String account, long amount) {}

  private List<StoredEvent> all(String stream) {
    List<StoredEvent> found = new ArrayList<>();
    events.readStream(stream).forEach(found::add);
    return found;
  }

  private static void add(Connection db, String account, long amount) throws SQLException {
    try (var update =
        db.prepareStatement("UPDATE account SET balance = balance + ? WHERE id = ?")) {
      update.setLong(1, amount);
      update.setString(2, account);
      update.executeUpdate();
    }
  }

  private static String openAccount(TestDatabase database) {
    String account = Stage.newName();
    database.execute("INSERT INTO account VALUES ('" + account + "', 0)");
    return account;
  }

  private static long balance(TestDatabase database, String account) {
    return database.number("SELECT balance FROM account WHERE id = '" + account + "'");
  }

  @Test
  void thePageShowsThisCodeAndTheTableIsRusts() throws Exception {
    Pages.assertShowsOnly("docs/reference/java-events.md", EventsTest.class);
    for (String dialect : List.of("postgres", "mysql")) {
      Path file = Path.of("../../../crates/client/src/projection", dialect + ".sql");
      assertTrue(Files.readString(file).contains(ProjectionRow.SCHEMA), dialect);
    }
  }

  boolean withdraw(String account, long amount) {
    while (true) {
      long balance = 0;
      long version = 0;
      for (StoredEvent event : events.readStream(account)) {
        balance += event.data(Change.class).amount();
        version = event.version();
      }
      if (balance < amount) {
        return false;
      }
      try {
        NewEvent withdrawn = NewEvent.of(account, "Withdrawn").data(new Change(-amount));
        events.append(Expect.version(version), withdrawn);
        return true;
      } catch (ProblemException e) {
        if (!e.code().equals("events_conflict")) {
          throw e;
        }
      }
    }
  }

  @Test
  void racingWithdrawalsNeverOverdrawAnAccount() {
    events.append(Expect.version(0), NewEvent.of(name, "Deposited").data(new Change(100)));
    var attempts =
        Stream.generate(
                () ->
                    CompletableFuture.supplyAsync(
                        () -> withdraw(name, 30), task -> new Thread(task).start()))
            .limit(6)
            .toList();
    assertEquals(3, attempts.stream().filter(CompletableFuture::join).count());
    assertEquals(4, all(name).size());
  }

  @Test
  void theSameObjectIsAppendedOnceAndAnotherConflicts() {
    Map<String, Object> data =
        Map.of("note", "{{pay}}", "n", new BigDecimal("1." + "1".repeat(30)));
    NewEvent opened = NewEvent.of(name, "Opened").data(data).tags(name + ", a+b");
    long before = events.lastPosition();
    assertEquals(Map.of(name, 1L), events.append(Expect.NONE, opened).versions());
    assertTrue(events.append(Expect.NONE, opened).repeated());
    var conflict =
        assertThrows(ProblemException.class, () -> events.append(Expect.NONE, opened.data(data)));
    assertEquals("events_conflict", conflict.code());
    hf.run(Request.create().branches(Branch.events("again", opened).expect(Expect.EXISTS)));
    List<Object> read = new ArrayList<>();
    events
        .read(EventFilter.all().tags(name + ", a+b"), before)
        .forEach(e -> read.add(e.data(Map.class)));
    assertEquals(List.of(data, data), read);
  }

  @Test
  void aStreamIsReadAcrossPages() {
    assertEquals(List.of(), all(name));
    events.append(
        Stream.generate(() -> NewEvent.of(name, "A")).limit(1000).toArray(NewEvent[]::new));
    events.append(NewEvent.of(name, "B"));
    assertEquals(1001, all(name).size());
    assertEquals("B", events.readStream(name, 1001).iterator().next().type());
  }

  private void transfer(String gid, String from, String to) {
    Branch transfer =
        Branch.events(
                "transfer",
                NewEvent.of(from, "Withdrawn").data(new Change(-30)),
                NewEvent.of(to, "Deposited").data(new Change(30)))
            .check(from, Expect.version(1));
    hf.transaction(Request.of(gid), tx -> tx.add(transfer));
  }

  @Test
  void aFailedCheckAbortsTheTransaction() {
    events.append(NewEvent.of(name, "Deposited").data(new Change(50)));
    transfer(name, name, name + "b");
    var aborted =
        assertThrows(AbortedException.class, () -> transfer(name + "2", name, name + "b"));
    assertEquals("events_conflict", aborted.code());
    assertEquals(List.of(2, 1), List.of(all(name).size(), all(name + "b").size()));
  }

  @Test
  void eachRunOfASagaAppendsItsOwnEvent() {
    Saga<Transfer> saga = Saga.of(name, 1, Transfer.class);
    saga.add(
        Branch.events(
            "record",
            NewEvent.of(Template.of("account-{{input.account}}"), "Deposited")
                .data(Map.of("amount", Template.of("{{input.amount}}")))));
    Saga.apply(hf, saga.definition());
    for (long amount : List.of(1L, 2L)) {
      hf.runSaga(SagaRun.of(name).gid(name + amount).input(new Transfer(name, amount)));
      NODE.settle(name + amount);
    }
    List<StoredEvent> stored = all("account-" + name);
    assertEquals(new Change(2), stored.get(1).data(Change.class));
    assertNotEquals(stored.get(0).id(), stored.get(1).id());
    NewEvent halfTemplate = NewEvent.of("a", "A").data(Template.of("of {{input.account}}"));
    saga.add(Branch.events("bad", halfTemplate));
    assertThrows(IllegalArgumentException.class, saga::definition);
  }

  @Test
  void aParticipantWorksOnceAndItsFlowEnds() throws Exception {
    TestDatabase database = Stage.postgres();
    Database ledger = Database.of(database.pool());
    String account = openAccount(database);
    List<String> end = List.of("PaymentCompleted");
    Object expect = Map.of("OrderPlaced", Map.of("one_of", end, "within_ms", 600_000));
    Object flow = Map.of("flow", name, "start", "OrderPlaced", "expect", expect, "completed", end);
    Internals.get().send(hf, "PUT", "/v1/flows/" + name, flow);
    NewEvent placed = NewEvent.of(name, "OrderPlaced").id(name).data(new Transfer(account, 30));
    long position = events.append(placed.metadata(Map.of("correlationid", name))).position();

    ConsumerGroup orders = ConsumerGroup.of("payment", EventFilter.all().types("OrderPlaced"));
    GroupWorker payment =
        GroupWorker.participant(
            hf,
            orders,
            ledger,
            (db, event) -> {
              Transfer order = event.data(Transfer.class);
              add(db, order.account(), -order.amount());
              return List.of(NewEvent.of(event.stream(), "PaymentCompleted").data(order));
            });
    payment.start();

    StoredEvent next = events.follow(EventFilter.all().stream(name), position).iterator().next();
    payment.close();
    Map<String, String> cause =
        Map.of("causationid", name, "correlationid", name, "source", "payment");
    assertEquals(cause, next.metadata(Map.class));

    // A new group of that name gets the event again, as the old one would after a crash.
    NodeRequest delete = NodeRequest.of("DELETE", "/v1/groups/payment", null);
    assertTrue(Internals.get().transport(hf).send(delete).isSuccess());
    NewEvent later = NewEvent.of(name, "OrderPlaced").data(new Transfer(account, 1));
    position = events.append(later).position();
    payment.start();
    events.follow(EventFilter.all().stream(name), position).iterator().next();
    payment.close();
    assertEquals(List.of(-31L, 4), List.of(balance(database, account), all(name).size()));
    String run = "/v1/flows/" + name + "/runs/" + name;
    Backoff backoff = new Backoff(Duration.ofMillis(10), Duration.ofMinutes(1));
    while (!Internals.get()
        .transport(hf)
        .send(NodeRequest.of("GET", run, null))
        .body()
        .contains("\"state\":\"completed\"")) {
      assertTrue(backoff.pause(), "the flow's run has not completed");
    }
  }

  @Test
  void aHandlerThatThrowsOrRefusesIsRolledBackAndRetried() throws Exception {
    for (TestDatabase database : Stage.databases()) {
      String account = openAccount(database);
      events.append(NewEvent.of(account, "A"));
      AtomicInteger tries = new AtomicInteger();
      CountDownLatch done = new CountDownLatch(1);
      Duration soon = Duration.ofMillis(10);
      ConsumerGroup group = ConsumerGroup.of(account, EventFilter.all().prefix(account));
      EventConsumer.Work work =
          (db, event) -> {
            add(db, account, 1);
            switch (tries.incrementAndGet()) {
              case 1 -> throw new Refused("an event cannot be refused");
              case 2 -> throw new AssertionError();
              default -> done.countDown();
            }
          };
      Database ledger = Database.of(database.pool());
      try (GroupWorker worker = GroupWorker.of(hf, group.backoff(soon, soon), ledger, work)) {
        worker.concurrency(2).start();
        done.await();
        assertThrows(ProblemException.class, GroupWorker.of(hf, group, event -> {})::start);
      }
      assertEquals(1, balance(database, account), database.toString());
    }
  }

  @Test
  void aDatabaseThatIsDownUsesUpNoAttemptAndTheRowIsThatOfOtherSdks() throws Exception {
    TestDatabase database = Stage.postgres();
    AtomicInteger failuresLeft = new AtomicInteger(3);
    InvocationHandler flaky =
        (self, method, arguments) -> {
          if (method.getName().equals("getConnection") && failuresLeft.getAndDecrement() > 0) {
            // A pool such as Druid gives no SQLSTATE.
            throw new SQLException("no connection", failuresLeft.get() == 2 ? "08001" : null);
          }
          return method.invoke(database.pool(), arguments);
        };
    Class<?>[] types = {DataSource.class};
    var source = (DataSource) Proxy.newProxyInstance(getClass().getClassLoader(), types, flaky);
    events.append(NewEvent.of(name, "A"));
    ConsumerGroup group = ConsumerGroup.of(name, EventFilter.all().prefix(name)).attempts(1);
    CountDownLatch handled = new CountDownLatch(1);
    GroupWorker.Reaction reaction =
        (db, event) -> {
          handled.countDown();
          return List.of(NewEvent.of("pay-1", "Paid").data(7));
        };
    try (GroupWorker worker = GroupWorker.participant(hf, group, Database.of(source), reaction)) {
      worker.start();
      assertTrue(handled.await(60, TimeUnit.SECONDS), "the event is parked");
    }
    String row = "[{\"stream\":\"pay-1\",\"type\":\"Paid\",\"data\":7}]";
    String count =
        "SELECT count(*) FROM handfast_barrier WHERE branch = '%s' AND begun_answer = '%s'";
    assertEquals(1, database.number(count.formatted(name, row)));
  }

  @Test
  void twoProcessesOfAReadModelApplyEachEventOnce() throws Exception {
    TestDatabase database = Stage.postgres();
    Database ledger = Database.of(database.pool());
    String account = openAccount(database);
    ReadModel balances =
        ReadModel.of(
            hf,
            "balances",
            EventFilter.all().types("Deposited", "Withdrawn"),
            ledger,
            (db, event) -> add(db, event.stream(), event.data(Change.class).amount()));
    balances.start();
    try (balances) {
      for (int count = 1; count <= 5; count++) {
        events.append(NewEvent.of(account, "Deposited").data(new Change(1)));
        balances.catchUp();
        assertEquals(count, balance(database, account));
      }
    }
    database.execute("UPDATE handfast_projection SET position = 1000000 WHERE name = 'balances'");
    assertThrows(IllegalStateException.class, balances::catchUp);
  }
}
