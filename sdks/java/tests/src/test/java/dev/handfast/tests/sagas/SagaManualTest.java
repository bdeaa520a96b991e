package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.NODE;
import static dev.handfast.tests.sagas.Stage.open;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Handfast;
import dev.handfast.Message;
import dev.handfast.Outbox;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.SagaRun;
import dev.handfast.lock.Lease;
import dev.handfast.lock.LockRequest;
import dev.handfast.lock.Locks;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Refused;
import dev.handfast.service.Service;
import dev.handfast.tests.Pages;
import dev.handfast.tests.TestDatabase;
import dev.handfast.tests.WithCommitTest;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Runs the examples of docs/reference/java-sagas.md. */
class SagaManualTest {
  record Order(String account, long points) {}

  record Line(String sku, BigDecimal price) {}

  record Cart(List<Line> lines, Optional<String> coupon) {}

  record Charge(String account, long amount) {}

  private final HttpServer server = Stage.SERVER;
  private final String secret = Stage.SECRET;
  private final Service service = Stage.SERVICE;
  private final Provider provider = new Provider(new CopyOnWriteArrayList<>());
  private TestDatabase database;
  private DataSource pool;
  private Database ledger;
  private Handfast hf;

  record Provider(List<String> calls) {
    String send(long amount, String key) {
      calls.add("send " + amount + " " + key);
      return "invoice-1";
    }

    void cancel(String key) {
      calls.add("cancel " + key);
    }

    String charge(List<BigDecimal> prices) {
      throw new Refused("declined");
    }

    void apologise(String code) {
      calls.add("sorry " + code);
    }
  }

  @BeforeEach
  void connect() throws SQLException {
    database = Stage.postgres();
    pool = database.pool();
    ledger = Database.of(pool);
    hf = NODE.client();
  }

  @Test
  void theManualShowsOnlyCodeThatRunsHere() throws Exception {
    Pages.assertShowsOnly(
        "docs/reference/java-sagas.md", getClass(), WorkerResultsTest.class, WithCommitTest.class);
  }

  @Test
  void anOrderIsPaidOrUndone() {
    database.execute("INSERT INTO account VALUES ('erin', 100)");

    Database ledger = Database.of(pool); // a DataSource
    Saga<Order> order = Saga.of("order", 1, "shop", Order.class);
    order.deadline(Duration.ofDays(4));

    var discount =
        order.transaction(
            "discount",
            Long.class,
            ledger,
            (db, call) -> {
              if (debit(db, call.input().account(), call.input().points()) < 0) {
                throw new Refused("too few points");
              }
              return call.input().points();
            });
    discount.undo((db, call, points) -> debit(db, call.input().account(), -points));

    order
        .external(
            "invoice",
            String.class,
            ledger,
            call -> provider.send(100 - call.output(discount), call.key()))
        .needs(discount)
        .undo((call, invoice) -> provider.cancel(call.key()));

    order.add(Branch.waiting("payment").signal("paid").within(Duration.ofDays(3)));

    SagaHandler sagas = SagaHandler.of(Service.signed(secret), order);
    server.createContext(Saga.DEFAULT_PREFIX, new JdkHandler(sagas));
    sagas.register(hf);

    order.start(hf, "order-7", new Order("erin", 30));
    hf.signal("order-7", "paid", null);
    hf.await("order-7", Duration.ofMinutes(1));

    assertEquals(70, balance("erin"));
    var poor =
        assertThrows(AbortedException.class, () -> order.run(hf, "o8", new Order("erin", 71)));
    assertEquals(Optional.of("\"too few points\""), poor.body());

    order.start(hf, "unpaid", new Order("erin", 5));
    NODE.settle("unpaid");
    assertEquals(65, balance("erin"));
    NODE.advance(Duration.ofDays(3));
    assertEquals("aborted", NODE.settle("unpaid"));
    assertEquals(70, balance("erin"));
    assertEquals(provider.calls.get(1).replace("send 95", "cancel"), provider.calls.get(2));
  }

  @Test
  void aCartFallsBackToABill() throws Exception {
    Saga<Cart> cart = Saga.of("cart", 1, "shop", Cart.class);
    cart.deadline(Duration.ofHours(1));
    var prices =
        cart.transaction(
                "prices", BigDecimal.class, ledger, (db, call) -> call.item(Line.class).price())
            .with(branch -> branch.forEach("input.lines").compensation("easy"));
    cart.external("card", String.class, ledger, call -> provider.charge(call.outputs(prices)))
        .needs(prices)
        .with(branch -> branch.onRefusal("continue").compensation("none"));
    cart.transaction("bill", ledger, (db, call) -> bill(db, call.outputs(prices)))
        .needs(prices)
        .with(branch -> branch.onlyIf("refused(card)"));
    cart.afterAbort("sorry", ledger, (db, call) -> provider.apologise(call.reason().code()));

    String json = cart.definition();

    String binary = System.getenv().getOrDefault("HANDFAST_BINARY", "handfast");
    Process tool =
        new ProcessBuilder(binary, "saga", "graph", "-").redirectErrorStream(true).start();
    try (var input = tool.getOutputStream()) {
      input.write(json.getBytes(UTF_8));
    }
    String drawing = new String(tool.getInputStream().readAllBytes(), UTF_8);
    assertEquals(0, tool.waitFor(), drawing);

    SagaHandler sagas = SagaHandler.of(service, cart.prefix("/carts"));
    server.createContext(sagas.prefixes().get(0), new JdkHandler(sagas));
    sagas.register(hf);
    var lines =
        List.of(
            new Line("{{gid}}", new BigDecimal("12345678901234567890.10")),
            new Line("b", new BigDecimal("0.50")));
    cart.run(hf, "cart-1", new Cart(lines, Optional.empty()));
    assertEquals(List.of("bill [12345678901234567890.10, 0.50]"), provider.calls);

    Cart free = new Cart(List.of(new Line("c", BigDecimal.ZERO)), Optional.of("all"));
    assertThrows(AbortedException.class, () -> cart.run(hf, "cart-2", free));
    NODE.settle("cart-2");
    assertEquals("sorry service_refused", provider.calls.get(1));
  }

  @Test
  void aStoredSagaWaitsForItsSignal() {
    String definitionJson =
        """
        {"name": "review", "version": 1, "branches": [
          {"name": "approval", "kind": "wait", "signal": "approved", "within": "1h"}]}\
        """;

    Saga.apply(hf, definitionJson);
    hf.startSaga(SagaRun.of("review").gid("review-1").input(Map.of("page", 7)));
    hf.signal("review-1", "approved", Map.of("by", "editor"));
    Result result = hf.await("review-1", Duration.ofMinutes(1));

    assertEquals(Map.of("by", "editor"), result.output("approval", Map.class));
  }

  @Test
  void aHandlerChargesAndRefunds() {
    database.execute("INSERT INTO account VALUES ('bob', 50)");

    Handler charges =
        service.step(
            ledger,
            (db, call) -> {
              Charge charge = call.body(Charge.class);
              long sign = call.kind().equals("undo") ? -1 : 1;
              long left = debit(db, charge.account(), sign * charge.amount());
              if (left < 0) {
                throw new Refused("no credit");
              }
              return Map.of("left", left);
            });
    server.createContext("/charges", new JdkHandler(charges));

    Call call = Call.of("POST /charges/a%20b?c=%2F").body(new Charge("bob", 30));
    Branch first = Branch.step("first", "shop").action(call).undo(call);
    Branch second = Branch.step("second", "shop").action(call).undo(call);
    assertThrows(AbortedException.class, () -> hf.run(Request.of("twice").branches(first, second)));
    NODE.settle("twice");
    assertEquals(50, balance("bob"));
    assertEquals(
        Map.of("left", 20), hf.run(Request.create().branches(first)).output("first", Map.class));
  }

  @Test
  void anOutboxTells() {
    server.createContext("/ask", new JdkHandler(service.ask(ledger)));
    Outbox outbox = new Outbox(hf, ledger, "shop", Call.of("POST /ask"));

    outbox.run(
        Request.of("open-dave"),
        (db, tx) -> {
          open(db, "dave");
          tx.deliver("tell", "mailer", Message.of("AccountOpened").subject("dave"));
        });

    NODE.settle("open-dave");
    assertEquals(1, Stage.accounts(database, "dave"));
    assertTrue(Stage.MAIL.get("open-dave").contains("AccountOpened"));
  }

  @Test
  void aJobRunsUnderItsLock() throws SQLException {
    database.execute("INSERT INTO account VALUES ('empty', 0)");

    LockRequest nightly = LockRequest.of("nightly").ttl(Duration.ofSeconds(10));
    try (Lease lease = new Locks(hf).acquire(nightly)) {
      ledger.fenced(lease.fence(), db -> closeEmptyAccounts(db));
    }

    assertEquals(0, Stage.accounts(database, "empty"));
  }

  private long balance(String account) {
    return database.number("SELECT balance FROM account WHERE id = '" + account + "'");
  }

  private void bill(Connection db, List<BigDecimal> prices) {
    if (prices.get(0).signum() == 0) {
      throw new Refused("nothing to bill");
    }
    provider.calls.add("bill " + prices);
  }

  private static long debit(Connection db, String account, long amount) throws SQLException {
    String sql = "UPDATE account SET balance = balance - ? WHERE id = ? RETURNING balance";
    try (var update = db.prepareStatement(sql)) {
      update.setLong(1, amount);
      update.setString(2, account);
      var rows = update.executeQuery();
      return rows.next() ? rows.getLong(1) : -1;
    }
  }

  private static int closeEmptyAccounts(Connection db) throws SQLException {
    return db.createStatement().executeUpdate("DELETE FROM account WHERE balance = 0");
  }
}
