package dev.handfast.tests;

import static dev.handfast.tests.Bank.HF;
import static dev.handfast.tests.Bank.MYSQL;
import static dev.handfast.tests.Bank.NODE;
import static dev.handfast.tests.Bank.POSTGRES;
import static dev.handfast.tests.Bank.SERVICE;
import static dev.handfast.tests.Bank.aborted;
import static dev.handfast.tests.Bank.insert;
import static dev.handfast.tests.Bank.name;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.Block;
import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.CallRefusedException;
import dev.handfast.Handfast;
import dev.handfast.JoinedTransaction;
import dev.handfast.Message;
import dev.handfast.Request;
import dev.handfast.Template;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.test.HandfastNode;
import java.io.IOException;
import java.math.BigDecimal;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.time.Duration;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The examples of docs/reference/java.md and of the SDK's README. */
class ClientManualTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  @Test
  void anUnpaidOrderAborts() {
    Branch payment = Branch.waiting("payment").signal("paid").within(Duration.ofSeconds(30));
    String gid = node.client().start(Request.create().branches(payment));
    node.advance(Duration.ofSeconds(30));
    assertEquals("aborted", node.settle(gid));
  }

  @Test
  void thePagesShowOnlyCodeThatRunsHere() throws IOException {
    Pages.assertShowsOnly("docs/reference/java.md", getClass());
    Pages.assertShowsOnly("sdks/java/README.md", getClass());
  }

  @Test
  void aBlock() {
    String url = NODE.url();
    DataSource ledger = POSTGRES.pool();
    POSTGRES.execute(insert("alice"));

    Handfast hf = Handfast.builder(url).token(System.getenv("TOKEN")).build();
    Block pay =
        tx -> {
          Connection db = tx.join("ledger", ledger); // any DataSource
          String sql = "UPDATE account SET balance = balance - 30 WHERE id = ? AND balance >= 30";
          try (PreparedStatement debit = db.prepareStatement(sql)) {
            debit.setString(1, "alice");
            if (debit.executeUpdate() == 0) {
              throw new IllegalStateException("no credit");
            }
          }
          tx.deliver("tell", "mailer", Message.of("OrderPaid").data(Map.of("order", 42)));
        };
    hf.transaction(Request.of("order-42"), pay);

    String status;
    try {
      status = hf.retry(Request.of("order-42"), 5, pay).repeated() ? "paid before" : "paid";
    } catch (AbortedException e) {
      status = "not paid: " + e.code();
    } catch (UnknownOutcomeException e) {
      status = "not known yet: send the order again";
    }

    assertEquals("paid before", status);
    assertEquals(70, POSTGRES.number("SELECT balance FROM account WHERE id = 'alice'"));
  }

  @Test
  void aWholeTransaction() {
    Handfast hf = HF;
    String guest = "Ann {{pay}}";

    record Charge(String card, BigDecimal amount) {}
    Branch pay =
        Branch.step("pay", "shop")
            .action(Call.of("POST /charges").body(new Charge("bob", new BigDecimal("30.25"))))
            .undo(Call.of("POST /refunds"));
    Template line = Template.of("{{pay.amount}} paid by ").plus(guest);
    Branch tell =
        Branch.delivery("tell", "mailer").message(Message.of("Booked").data(Map.of("line", line)));
    Charge charge = hf.run(Request.of("trip-1").branches(pay, tell)).output("pay", Charge.class);

    assertEquals(new Charge("bob", new BigDecimal("30.25")), charge);
    NODE.settle("trip-1");
    assertEquals(1, SERVICE.bodiesWith("30.25 paid by Ann {{pay}}").size());
  }

  @Test
  void aServiceThatJoins() {
    Handfast hf = HF;
    DataSource stock = MYSQL.pool();
    HttpClient http = HttpClient.newHttpClient();
    try (FakeService service = new FakeService()) {
      HttpRequest request = HttpRequest.newBuilder(URI.create(service.url())).build();
      service.rule =
          (exchange, received) -> {
            try (JoinedTransaction tx =
                hf.join(exchange.getRequestHeaders().getFirst("Handfast-Join"))) {
              tx.join("stock", stock)
                  .createStatement()
                  .execute("INSERT INTO account VALUES ('carol', 5)");
              tx.endWithHeaders(204).forEach(exchange.getResponseHeaders()::set);
              exchange.sendResponseHeaders(204, -1);
            } catch (CallRefusedException e) {
              exchange.sendResponseHeaders(e.status(), -1);
            }
          };

      hf.transaction(
          Request.of("open-carol"),
          tx -> {
            if (tx.send(http, request, HttpResponse.BodyHandlers.discarding()).statusCode()
                != 204) {
              throw new IllegalStateException("not opened");
            }
          });

      assertEquals(5, MYSQL.number("SELECT balance FROM account WHERE id = 'carol'"));
      service.rule = (exchange, received) -> exchange.sendResponseHeaders(204, -1);
      aborted(
          name(),
          tx ->
              assertThrows(
                  IllegalStateException.class,
                  () -> tx.send(http, request, HttpResponse.BodyHandlers.discarding())));
    }
  }
}
