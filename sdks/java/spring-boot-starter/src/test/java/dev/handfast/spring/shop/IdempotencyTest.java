package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Request;
import dev.handfast.Retry;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The filter for idempotency keys, in Tomcat and in front of Spring MVC. */
class IdempotencyTest extends ShopTestBase {
  private static final HttpClient CLIENT =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private static final String JSON = "application/json";

  private final KeyedRoutes keyed = beans.getBean(KeyedRoutes.class);

  @BeforeEach
  void resetRuns() {
    keyed.runs.set(0);
  }

  private HttpRequest.Builder request(String path, String type, String body) {
    return HttpRequest.newBuilder(URI.create(shop.url + path))
        .header("Idempotency-Key", id)
        .header("Content-Type", type)
        .POST(BodyPublishers.ofString(body));
  }

  private static HttpResponse<String> send(HttpRequest.Builder request) {
    return CLIENT.sendAsync(request.build(), BodyHandlers.ofString()).join();
  }

  private HttpResponse<String> send(String path) {
    return send(request(path, JSON, "{}"));
  }

  private static String header(HttpResponse<?> response, String name) {
    return response.headers().firstValue(name).orElse("");
  }

  private static void assertRefused(int status, String code, HttpResponse<String> response) {
    assertEquals(status, response.statusCode(), response.body());
    assertTrue(response.body().contains("\"code\":\"" + code + "\""), response.body());
  }

  private void assertReplayed(String body, HttpResponse<String> first, HttpResponse<String> again) {
    assertEquals(List.of(body, body), List.of(first.body(), again.body()));
    assertEquals(first.statusCode(), again.statusCode());
    assertEquals(header(first, "Content-Type"), header(again, "Content-Type"));
    assertEquals("true", header(again, "Idempotency-Replayed"));
    assertEquals(1, keyed.runs.get());
  }

  @Test
  void aRetryWithTheSameJsonGetsTheResponseWithoutItsSecrets() {
    var first = send(request("/keyed/status/201", JSON, "{\"a\": 1.50, \"b\": []}"));
    var again = send(request("/keyed/status/201", JSON, "{\"b\":[],\"a\":15e-1}"));
    assertReplayed("run 1", first, again);
    assertEquals("session=secret", header(first, "Set-Cookie"));
    assertEquals(List.of("7", ""), List.of(header(again, "X-Order"), header(again, "Set-Cookie")));
    assertRefused(422, "key_reused", send("/keyed/status/201"));
    var ofAnother = request("/keyed/status/201", JSON, "{}").header("Authorization", "Bearer b");
    assertEquals("run 2", send(ofAnother).body());
  }

  @Test
  void aBadKeyOrALongBodyRunsNothing() {
    var without = HttpRequest.newBuilder(URI.create(shop.url + "/Keyed/status;a=b/200"));
    assertRefused(400, "key_missing", send(without.POST(BodyPublishers.noBody())));
    var request = request("/keyed/status/200", JSON, "{}");
    assertRefused(400, "key_invalid", send(request.copy().setHeader("Idempotency-Key", "..")));
    assertRefused(400, "key_invalid", send(request.copy().header("Idempotency-Key", "second")));
    var tooLong = BodyPublishers.ofString(" ".repeat(1001));
    assertRefused(413, "body_too_long", send(request.POST(tooLong)));
    var chunked = BodyPublishers.fromPublisher(tooLong);
    assertRefused(413, "body_too_long", send(request.POST(chunked)));
    assertEquals(0, keyed.runs.get());
  }

  @Test
  void aRefusalRunsAgainAndAFailureDoesNot() {
    assertEquals("run 1", send("/keyed/status/409").body());
    assertEquals(400, send("/keyed/error/400").statusCode());
    keyed.runs.set(0);
    assertReplayed("run 1", send("/keyed/status/500"), send("/keyed/status/500"));
  }

  @Test
  void anExceptionReachesTheErrorPageAndLeavesTheOutcomeUnknown() {
    assertTrue(send("/keyed/throw").body().contains("Internal Server Error"));
    assertRefused(500, "key_unknown", send("/keyed/throw"));
    assertEquals(1, keyed.runs.get());
  }

  @Test
  void aDenialOfSpringSecurityLeavesTheKeyFree() {
    var request = request("/keyed/denied", JSON, "{}");
    send(request.setHeader("allowed", "false"));
    assertEquals("run 1", send(request.setHeader("allowed", "true")).body());
  }

  @Test
  void aUserWhomNoHeaderOfTheRuleIdentifiesGetsNoResponseOfAnother() {
    var request = request("/keyed/status/200", JSON, "{}").header("X-Api-Key", "first");
    assertReplayed("run 1", send(request), send(request));
    assertRefused(422, "key_reused", send(request.setHeader("X-Api-Key", "second")));
    assertRefused(422, "key_reused", send("/keyed/status/200"));
  }

  @Test
  void aReplayGetsANewErrorPage() {
    send("/keyed/error/402");
    var again = send("/keyed/error/402");
    assertEquals(402, again.statusCode());
    assertTrue(again.body().contains("Payment Required"), again.body());
    assertEquals("true", header(again, "Idempotency-Replayed"));
    assertEquals("", header(again, "handfast-send-error"));
    assertEquals(1, keyed.runs.get());
  }

  @Test
  void aRedirectIsReplayed() {
    var first = send("/keyed/redirect");
    var again = send("/keyed/redirect");
    assertReplayed("", first, again);
    assertTrue(header(again, "Location").endsWith("/orders/1"), header(again, "Location"));
  }

  @Test
  void aLargeResponseArrivesOnce() {
    var first = send("/keyed/large");
    assertEquals("run 1".repeat(1000), first.body());
    assertEquals("false", header(first, "Idempotency-Stored"));
    assertRefused(410, "answer_omitted", send("/keyed/large"));
  }

  @Test
  void anAsynchronousControllerIsReplayed() {
    String path = "/keyed/callable?fails=false";
    assertReplayed("run 1", send(path), send(path));
  }

  @Test
  void soIsAContextThatTheApplicationCompletes() {
    assertReplayed("run 1", send("/keyed/context"), send("/keyed/context"));
  }

  @Test
  void anAsynchronousExceptionLeavesTheOutcomeUnknown() {
    assertEquals(500, send("/keyed/callable?fails=true").statusCode());
    assertRefused(500, "key_unknown", send("/keyed/callable?fails=true"));
  }

  @Test
  void soDoesATimeout() {
    assertEquals(503, send("/keyed/timeout").statusCode());
    assertRefused(500, "key_unknown", send("/keyed/timeout"));
  }

  @Test
  void aFormReachesTheController() {
    String type = "application/x-www-form-urlencoded";
    var form = request("/keyed/form?item=desk", type, "item=st%C3%BChle&item=a+b");
    assertReplayed("run 1[desk, stühle, a b]", send(form), send(form));
    assertRefused(422, "key_reused", send(form.POST(BodyPublishers.ofString("item=lamp"))));
  }

  private HttpResponse<String> upload(String boundary, String text) {
    String part = "Content-Disposition: form-data; name=\"file\"; filename=\"a.txt\"";
    String body = "--%1$s\r\n%2$s\r\n\r\n%3$s\r\n--%1$s--\r\n".formatted(boundary, part, text);
    return send(request("/keyed/upload", "multipart/form-data; boundary=" + boundary, body));
  }

  @Test
  void anUploadIsComparedWithoutItsBoundary() {
    assertReplayed("run 1 hello", upload("first", "hello"), upload("second", "hello"));
    assertRefused(422, "key_reused", upload("first", "other"));
  }

  @Test
  void anUploadOverTheContainersLimitIsNotToBeRetried() {
    assertRefused(413, "body_too_long", upload("first", "x".repeat(101)));
    assertEquals(0, keyed.runs.get());
  }

  @Test
  void aRetryResumesAfterARecordedStep() {
    assertEquals(500, send("/keyed/steps").statusCode());
    assertEquals("1.100000000000000000000010", send("/keyed/steps").body());
  }

  @Test
  void aLongRequestIsPolled() {
    keyed.entered = new CompletableFuture<>();
    keyed.result = new CompletableFuture<>();
    var first = CLIENT.sendAsync(request("/long", JSON, "{}").build(), BodyHandlers.ofString());
    keyed.entered.join();
    var poll = HttpRequest.newBuilder(URI.create(shop.url + header(send("/long"), "Location")));
    assertEquals(202, send(poll).statusCode());
    keyed.result.complete("done");
    assertEquals(List.of("done", "done"), List.of(first.join().body(), send(poll).body()));
    assertRefused(404, "no_such_key", send(poll.header("Authorization", "another caller")));
  }

  @Test
  void theNodesRetryOfAHandlerRunsAgain() {
    routes.work =
        () -> {
          if (keyed.runs.incrementAndGet() == 1) {
            throw new Failure();
          }
        };
    Call call = Call.of("POST /step");
    Branch step = Branch.step("a", "shop").action(call).undo(call);
    hf.run(Request.create().branches(step.retry(Retry.create().attempts(2))));
    assertEquals(2, keyed.runs.get());
  }
}
