package dev.handfast.tests;

import static dev.handfast.tests.Bank.HF;
import static dev.handfast.tests.Bank.MYSQL;
import static dev.handfast.tests.Bank.aborted;
import static dev.handfast.tests.Bank.accounts;
import static dev.handfast.tests.Bank.execute;
import static dev.handfast.tests.Bank.insert;
import static dev.handfast.tests.Bank.join;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Block;
import dev.handfast.JoinCall;
import dev.handfast.JoinedTransaction;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.net.http.HttpTimeoutException;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Calls to services that join. The conformance suite has their contract. */
class JoinCallTest {
  private final String gid = Bank.name();

  private static JoinedTransaction serve(JoinCall call) {
    return HF.join(call.headers().get(JoinCall.JOIN_HEADER));
  }

  private static void assertAbortNames(String call, Block block) {
    String message = aborted(Bank.name(), block).getMessage();
    assertTrue(message.contains("`" + call + "`"), message);
  }

  @Test
  void anAbortNamesTheCallThatHasNotJoined() {
    assertAbortNames("call1", tx -> tx.call().failed(new HttpTimeoutException("timed out")));
    assertAbortNames(
        "call2",
        tx -> {
          tx.call().responded(200, List.of("none"));
          tx.call();
        });
  }

  @Test
  void aToleratedResponseOfTheJdksClientAborts() {
    HttpClient http = HttpClient.newHttpClient();
    try (FakeService gateway = new FakeService()) {
      HttpRequest request = HttpRequest.newBuilder(URI.create(gateway.url())).build();
      for (int status : List.of(307, 409, 502)) {
        gateway.rule = (exchange, received) -> exchange.sendResponseHeaders(status, -1);
        assertAbortNames(
            "call1", tx -> tx.send(http, request, HttpResponse.BodyHandlers.discarding()));
      }
    }
  }

  @Test
  void oneResponseDoesNotCountForTwoCalls() {
    assertAbortNames(
        "call2",
        tx -> {
          JoinCall first = tx.call();
          JoinedTransaction service = serve(first);
          execute(join(service, MYSQL), insert(gid));
          List<String> joined = List.of(service.prepare());
          first.responded(200, joined);
          tx.call().responded(200, joined);
        });
  }

  @Test
  void aStatementThatOutlivesThePrepareAbortsTheCaller() {
    aborted(
        gid,
        tx -> {
          JoinCall call = tx.call();
          JoinedTransaction service = serve(call);
          execute(join(service, MYSQL), insert(gid));
          PreparedStatement late =
              join(service, MYSQL).prepareStatement("INSERT INTO account VALUES (?, 1)");
          call.responded(200, List.of(service.prepare()));
          assertThrows(SQLException.class, () -> late.setString(1, gid + "late"));
        });
    assertEquals(0, accounts(MYSQL, gid));
  }
}
