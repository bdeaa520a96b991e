package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Ack;
import dev.handfast.AlreadyCommittedException;
import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.JoinCall;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.saga.Saga;
import dev.handfast.spring.shop.Methods.Work;
import java.io.IOException;
import java.math.BigDecimal;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.springframework.core.ResolvableType;
import org.springframework.dao.DataIntegrityViolationException;

/** Runs the examples of docs/reference/spring.md, in Spring Boot 3 too. */
class ManualTest extends ShopTestBase {
  private final Orders orders = beans.getBean(Orders.class);
  private final Order order = new Order(id, id, BigDecimal.valueOf(30), "smile :-{{ {{pay}}");

  @Test
  void eachExampleIsInTheseSources() throws IOException {
    var sources = new StringBuilder();
    try (var files = Files.walk(Path.of("../spring-boot-starter/src/test"))) {
      for (Path file : files.filter(Files::isRegularFile).toList()) {
        sources.append(Files.readString(file).replaceAll("\\s", ""));
      }
    }
    String manual =
        Files.readString(Path.of("../../../docs/reference/spring.md"))
            + Files.readString(Path.of("../../../docs/how-to/test-with-spring.md"));
    var examples =
        Pattern.compile("(?s)```(?:java|properties)\n(.*?)```").matcher(manual).results().toList();
    assertFalse(examples.isEmpty());
    for (var example : examples) {
      for (String part : example.group(1).split("\n\n")) {
        assertTrue(sources.indexOf(part.replaceAll("\\s", "")) >= 0, part);
      }
    }
  }

  @Test
  void anOrderCommitsInBothDatabasesOrInNeither() {
    orders.place(order);
    assertBooks(70, 9);
    var tooDear = new Order(id, id, BigDecimal.valueOf(71), "");
    assertThrows(DataIntegrityViolationException.class, () -> orders.place(tooDear));
    assertBooks(70, 9);
    shop.settleLastCommit();
    assertEquals(1, routes.messages.size());
  }

  private Result placeOnce(String requestId) {
    return hf.retry(Request.of("order-" + requestId), 3, tx -> orders.place(order));
  }

  @Test
  void aRepeatedOrderRunsOnceAndItsTextStaysText() {
    assertFalse(placeOnce(id).repeated());
    assertTrue(placeOnce(id).repeated());
    shop.node.settle("order-" + id);
    assertEquals(1, routes.messages.size());
    assertTrue(routes.messages.get(0).contains(order.note()), routes.messages.get(0));
    assertBooks(70, 9);
  }

  @Test
  void aBlockReturnsItsValueOnlyIfItHasRun() {
    Request request = Request.of(id).ack(Ack.APPLIED);
    assertEquals(id, hf.compute(request, tx -> tx.gid()));
    assertThrows(AlreadyCommittedException.class, () -> hf.compute(request, 3, tx -> "again"));
  }

  @Test
  void aCalledServiceJoins() throws Exception {
    routes.work = this::take;
    Work work =
        () -> {
          debit();
          http.post().uri("/stock/work").retrieve().toBodilessEntity();
        };
    rolledBack(work);
    in.required(work);
    assertBooks(70, 9);
  }

  @Test
  void anyOtherClientCanCarryTheTicket() throws Exception {
    routes.work = this::take;
    var client = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    var request =
        HttpRequest.newBuilder(URI.create(shop.url + "/stock/work"))
            .POST(HttpRequest.BodyPublishers.noBody());
    in.required(
        () -> {
          JoinCall call = transactions.current().call();
          call.headers().forEach(request::header);
          var response = client.send(request.build(), HttpResponse.BodyHandlers.ofString());
          call.responded(response.statusCode(), response.headers().allValues("Handfast-Joined"));
        });
    assertBooks(100, 9);
  }

  @Test
  void aStepIsServedAtItsBeanName() {
    var charge = Call.of("POST /charges").body(order);
    hf.run(Request.create().branches(Branch.step("pay", "shop").action(charge).undo(charge)));
    assertBooks(70, 10);
  }

  @Test
  void aSagaIsRegisteredAndServed() {
    var declared = ResolvableType.forClassWithGenerics(Saga.class, Order.class);
    Saga<Order> saga = beans.<Saga<Order>>getBeanProvider(declared).getObject();
    saga.run(hf, id, new Order(id + "-new", "", BigDecimal.ONE, ""));
    assertEquals(1, count(shop.ledger, "account", "id", id + "-new"));
  }
}
