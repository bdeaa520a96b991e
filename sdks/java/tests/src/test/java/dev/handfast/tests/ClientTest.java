package dev.handfast.tests;

import static dev.handfast.tests.FakeService.respond;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Handfast;
import dev.handfast.OpenTransaction;
import dev.handfast.ProblemException;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.Json;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import java.io.UncheckedIOException;
import java.net.http.HttpClient;
import java.nio.file.Path;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** What the client makes of responses that a real node gives only when something is broken. */
class ClientTest {
  private static final String OPEN =
      "{\"gid\": \"a\", \"state\": \"open\", \"join\": \"a/secret\"}";
  private static final String COMMITTED = "{\"gid\": \"a\", \"outcome\": \"committed\"}";
  private static final String ABORTED = "{\"gid\": \"a\", \"outcome\": \"aborted\"}";
  private static final Request REQUEST = Request.of("a");

  private final FakeService node = new FakeService();
  private final Handfast.Builder builder =
      Handfast.builder(node.url()).token("").timeout(Duration.ZERO);

  @BeforeEach
  void commitEverything() {
    node.rule = (exchange, request) -> respond(exchange, 200, COMMITTED);
  }

  @AfterEach
  void stop() {
    node.close();
  }

  private static String problem(int status, String code) {
    return Json.write(Map.of("status", status, "code", code, "title", "Refused", "detail", "no"));
  }

  private String last(String header) {
    return node.requests.get(node.requests.size() - 1).headers().getFirst(header);
  }

  @Test
  void aRefusalFailsAndAResponseForAnotherGidOrOfTooManyBytesIsUnknown() {
    Handfast hf = builder.build();
    node.rule = (exchange, request) -> respond(exchange, 503, problem(503, "standby"));
    assertEquals("standby", assertThrows(ProblemException.class, () -> hf.run(REQUEST)).code());
    for (String body :
        List.of(COMMITTED.replace("\"a\"", "\"b\""), COMMITTED + " ".repeat(8 << 20))) {
      node.rule = (exchange, request) -> respond(exchange, 200, body);
      assertEquals("a", assertThrows(UnknownOutcomeException.class, () -> hf.run(REQUEST)).gid());
    }
  }

  @Test
  void anUnknownCommitIsNeverTurnedIntoAnAbort() {
    node.rule =
        (exchange, request) ->
            respond(exchange, request.path().endsWith(":commit") ? 502 : 202, OPEN);
    try (OpenTransaction tx = builder.build().open(REQUEST)) {
      assertThrows(UnknownOutcomeException.class, tx::commit);
      assertThrows(UnknownOutcomeException.class, () -> tx.abort(null));
    }
    assertEquals(List.of(), node.bodiesWith("reason"));
  }

  @ParameterizedTest
  @ValueSource(strings = {COMMITTED, ABORTED, ""})
  void anInterruptDuringTheCommitGivesTheNodesOutcome(String afterwards) {
    Thread caller = Thread.currentThread();
    node.rule =
        (exchange, request) -> {
          if (request.path().endsWith(":commit")) {
            caller.interrupt();
            new CountDownLatch(1).await();
          }
          respond(exchange, 200, request.path().endsWith(":abort") ? afterwards : OPEN);
        };
    Supplier<Result> run = () -> builder.build().transaction(REQUEST, tx -> {});
    switch (afterwards) {
      case COMMITTED -> run.get();
      case ABORTED -> assertThrows(AbortedException.class, run::get);
      default -> assertThrows(UnknownOutcomeException.class, run::get);
    }
    assertTrue(Thread.interrupted());
  }

  @Test
  void noTryIsOpenedBeforeTheAbortOfTheLastIsConfirmed() {
    node.rule =
        (exchange, request) ->
            respond(exchange, request.path().endsWith(":abort") ? 502 : 202, OPEN);
    assertThrows(
        AbortedException.class,
        () ->
            builder
                .build()
                .retry(
                    REQUEST,
                    5,
                    tx -> {
                      throw new SQLException("the card is 4111", "40001");
                    }));
    assertEquals(1, node.bodiesWith("owner").size());
    assertEquals(List.of(), node.bodiesWith("4111"));
  }

  @Test
  void mistakesInTheSettingsQuoteNoSecret() {
    for (Runnable mistake :
        List.<Runnable>of(
            () -> Handfast.builder("http://ann:secret,x@127.0.0.1").build(),
            () -> builder.token("secret\nmore"),
            () -> Handfast.builder("127.0.0.1:7400").build(),
            () ->
                builder
                    .httpClient(
                        HttpClient.newBuilder().followRedirects(HttpClient.Redirect.NORMAL).build())
                    .build())) {
      assertFalse(
          assertThrows(IllegalArgumentException.class, mistake::run)
              .getMessage()
              .contains("secret"));
    }
  }

  @Test
  void aMissingTokenFileIsRefused(@TempDir Path directory) {
    assertThrows(UncheckedIOException.class, () -> builder.tokenFile(directory.resolve("token")));
  }

  @Test
  void aTokenThatCannotBeHadFailsTheCommitBeforeItIsSent() {
    node.rule = (exchange, request) -> respond(exchange, 202, OPEN);
    Iterator<String> tokens = List.of("only").iterator();
    assertThrows(
        AbortedException.class,
        () -> builder.tokenSupplier(tokens::next).build().transaction(REQUEST, tx -> {}));
    assertEquals(1, node.requests.size());
  }

  @Test
  void requestsContinueOpenTelemetrysCurrentSpan() {
    String trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    Span span =
        Span.wrap(
            SpanContext.create(
                trace, "00f067aa0ba902b7", TraceFlags.getSampled(), TraceState.getDefault()));
    try (var scope = span.makeCurrent()) {
      assertNotNull(scope);
      builder.build().run(REQUEST);
    }
    assertEquals("00-" + trace + "-00f067aa0ba902b7-01", last("traceparent"));
  }

  @Test
  void anApplicationsClientDoesNotOfferHttp2ToTheNode() {
    HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_2).build();
    try (FakeService balancer = new FakeService()) {
      Handfast.builder(balancer.url()).httpClient(http).build().signal("order", "paid", null);
      assertEquals(null, balancer.requests.getFirst().headers().getFirst("Upgrade"));
    }
  }
}
