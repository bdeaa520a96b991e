package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.JoinCall;
import dev.handfast.spring.JoinCapability;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import feign.Feign;
import feign.RequestLine;
import jakarta.servlet.http.HttpServletResponse;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.http.HttpStatus;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.web.client.HttpClientErrorException;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestClientResponseException;
import org.springframework.web.client.RestTemplate;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;
import org.springframework.web.server.ResponseStatusException;

class JoinTest extends ShopTestBase {
  private void debitAndCall() {
    debit();
    assertEquals("done", post("/stock/work"));
  }

  private static HttpServletResponse response() {
    return ((ServletRequestAttributes) RequestContextHolder.currentRequestAttributes())
        .getResponse();
  }

  /** The caller ignores the service's error, and tries to commit. */
  private void assertCallFails(int status) {
    assertCallFails("/stock/work", status);
  }

  private void assertCallFails(String path, int status) {
    Work work =
        () -> {
          debitBySql();
          var refused = assertThrows(RestClientResponseException.class, () -> post(path));
          assertEquals(status, refused.getStatusCode().value());
        };
    assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
    assertBooks(100, 10);
  }

  @Test
  void theServicesWorkCommitsOrRollsBackWithTheCaller() throws Exception {
    routes.work = () -> in.required(this::take);
    rolledBack(this::debitAndCall);
    assertBooks(100, 10);
    in.required(this::debitAndCall);
    assertBooks(70, 9);
  }

  @Test
  void aServiceFlushesItsEntitiesAndCallsAThird() throws Exception {
    routes.work =
        () -> {
          in.required(this::debit);
          post("/stock/inner");
        };
    routes.innerWork = this::take;
    rolledBack(() -> post("/stock/work"));
    assertBooks(100, 10);
    in.required(() -> post("/stock/work"));
    assertBooks(70, 9);
  }

  @Test
  @SuppressWarnings({"deprecation", "removal"})
  void restTemplatesAndClientBeansCarryTheTicket() throws Exception {
    routes.work = this::take;
    Object builder = beans.getBean("restTemplateBuilder");
    var built = (RestTemplate) builder.getClass().getMethod("build").invoke(builder);
    var factory = beans.getAutowireCapableBeanFactory();
    var template = (RestTemplate) factory.initializeBean(new RestTemplate(), "template");
    var client = (RestClient) factory.initializeBean(http, "client");
    String url = shop.url + "/stock/work";
    in.required(() -> built.postForObject(url, null, String.class));
    in.required(() -> template.postForObject(url, null, String.class));
    in.required(() -> client.post().uri(url).retrieve().toBodilessEntity());
    assertBooks(100, 7);
  }

  interface StockClient {
    @RequestLine("POST /stock/work")
    String work();
  }

  @Test
  void aFeignClientCarriesTheTicket() throws Exception {
    routes.work = this::take;
    StockClient client =
        Feign.builder()
            .addCapability(beans.getBean(JoinCapability.class))
            .target(StockClient.class, shop.url);
    rolledBack(client::work);
    in.required(client::work);
    assertBooks(100, 9);
  }

  @Test
  void aCallWithoutATicketIsRefused() {
    routes.work = this::take;
    assertThrows(HttpClientErrorException.BadRequest.class, () -> post("/stock/work"));
    Work otherClient =
        () -> RestClient.create(shop.url).post().uri("/stock/work").retrieve().toBodilessEntity();
    assertThrows(HttpClientErrorException.BadRequest.class, () -> in.required(otherClient));
    assertBooks(100, 10);
  }

  @Test
  void onlyListedAddressesGetTheTicket() throws Exception {
    routes.work =
        () -> {
          var attributes =
              (ServletRequestAttributes) RequestContextHolder.currentRequestAttributes();
          heard.add(String.valueOf(attributes.getRequest().getHeader("Handfast-Join")));
        };
    in.required(
        () -> {
          post("/work");
          post("/stockroom");
        });
    assertEquals(List.of("null", "null"), heard);
  }

  @Test
  void anErrorResponseAbortsAndKeepsItsStatus() {
    routes.work =
        () -> {
          take();
          throw new ResponseStatusException(HttpStatus.GONE);
        };
    assertCallFails(410);
    routes.work = thenFail(this::take);
    assertCallFails(500);
  }

  @Test
  void aServiceThatCannotPrepareDoesNotReportSuccess() {
    routes.work =
        () -> {
          take();
          var tooLong = new Entry("x".repeat(300));
          beans.publishEvent(new Listeners.BeforeCommit(() -> stockEntities.persist(tooLong)));
        };
    assertCallFails(500);
    routes.work =
        () -> {
          take();
          assertThrows(Failure.class, () -> in.required(thenFail(() -> {})));
        };
    assertCallFails(500);
  }

  @Test
  void aServiceRefusesCallbacksThatWaitForTheOutcome() {
    routes.work =
        () -> {
          take();
          beans.publishEvent(new Listeners.AfterCommit(() -> heard.add("event")));
        };
    assertCallFails(500);
    routes.work =
        () -> {
          take();
          in.required(
              () ->
                  TransactionSynchronizationManager.registerSynchronization(
                      new TransactionSynchronization() {
                        @Override
                        public void afterCommit() {
                          heard.add("synchronization");
                        }
                      }));
        };
    assertCallFails(500);
    assertEquals(List.of(), heard);
  }

  @Test
  void aServiceHearsOnlyThatTheOutcomeIsUnknown() throws Exception {
    routes.work =
        () -> {
          in.required(this::listenForStatus);
          beans.publishEvent(new Listeners.BeforeCommit(this::take));
        };
    in.required(this::debitAndCall);
    assertEquals(List.of("unknown"), heard);
    assertBooks(70, 9);
  }

  @Test
  void aRedirectIsRefused() {
    routes.work =
        () -> {
          take();
          response().sendRedirect("/work");
        };
    assertCallFails(500);
  }

  private void redirectAtGateway(int status) {
    routes.innerWork = this::take;
    routes.work =
        () -> {
          response().setStatus(status);
          response().setHeader("Location", "/stock/inner");
        };
  }

  @Test
  void aPostThatARedirectTurnsIntoAGetHasNotJoined() {
    for (int status : List.of(301, 302, 303)) {
      redirectAtGateway(status);
      Work work =
          () -> {
            debitBySql();
            http.post().uri("/stock-gateway").exchange((request, response) -> "ignored");
          };
      assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
    }
    assertBooks(100, 10);
  }

  @Test
  void anotherClientsPostThatBecomesAGetHasNotJoined() {
    redirectAtGateway(302);
    var client = HttpClient.newBuilder().followRedirects(HttpClient.Redirect.NORMAL).build();
    var request =
        HttpRequest.newBuilder(URI.create(shop.url + "/stock-gateway"))
            .POST(HttpRequest.BodyPublishers.noBody());
    Work work =
        () -> {
          debitBySql();
          JoinCall call = transactions.current().call("POST");
          call.headers().forEach(request::header);
          var response = client.send(request.build(), HttpResponse.BodyHandlers.ofString());
          call.responded(response.statusCode(), response.headers().allValues("Handfast-Joined"));
        };
    assertSays("400", assertThrows(UnexpectedRollbackException.class, () -> in.required(work)));
    assertBooks(100, 10);
  }

  @Test
  void aGetAndARedirectThatKeepsTheMethodJoin() throws Exception {
    redirectAtGateway(307);
    in.required(
        () -> {
          assertEquals("listed", http.get().uri("/stock/inner").retrieve().body(String.class));
          post("/stock-gateway");
        });
    assertBooks(100, 9);
  }

  @Test
  void anAsynchronousControllerIsRefused() {
    assertThrows(HttpServerErrorException.class, () -> in.required(() -> post("/stock/async")));
  }

  @Test
  void anExceptionHandlerCannotHideTheRefusalOfAsynchronousWork() {
    routes.work = this::take;
    for (int status : List.of(200, 422)) {
      catchAll.status = status;
      for (String path : List.of("/stock/stream", "/stock/future", "/stock/async")) {
        assertCallFails(path, 500);
      }
    }
  }

  @Test
  void anExceptionHandlerCannotTurnAFailureIntoASuccess() {
    catchAll.status = 200;
    routes.work = thenFail(() -> in.required(this::take));
    assertCallFails(500);
  }

  @Test
  void anExceptionHandlerMayRefuseWith200BeforeAnyWork() throws Exception {
    catchAll.status = 200;
    routes.work = thenFail(() -> {});
    in.required(
        () -> {
          debit();
          post("/stock/work");
        });
    assertBooks(70, 10);
  }

  @Test
  void workAfterAFlushStillJoins() throws Exception {
    routes.work =
        () -> {
          response().flushBuffer();
          take();
        };
    rolledBack(this::debitAndCall);
    in.required(this::debitAndCall);
    assertBooks(70, 9);
  }

  @Test
  void aCallerMayHandleTheRefusalOfAHandlerWithoutBranches() throws Exception {
    routes.work =
        () -> {
          post("/stock/inner");
          throw new ResponseStatusException(HttpStatus.NOT_FOUND);
        };
    routes.innerWork = () -> {};
    in.required(
        () -> {
          take();
          assertThrows(HttpClientErrorException.NotFound.class, () -> post("/stock/work"));
        });
    assertBooks(100, 9);
  }

  @Test
  void aWrongAddressOrAFailureIsNoSuchRefusal() {
    assertCallFails("/stock/misspelt", 404);
    routes.work = thenFail(() -> {});
    assertCallFails(500);
  }

  @Test
  @SuppressWarnings({"deprecation", "removal"})
  void aToleratedResponseWithoutTheHeaderAborts() {
    var factory = beans.getAutowireCapableBeanFactory();
    var template = (RestTemplate) factory.initializeBean(new RestTemplate(), "template");
    template.setErrorHandler(response -> false);
    // The factory of Boot's builder would follow a redirect.
    var client = http.mutate().requestFactory(new JdkClientHttpRequestFactory()).build();
    String url = shop.url + "/stock-gateway";
    List<Work> calls =
        List.of(
            () -> template.postForEntity(url, null, String.class),
            () -> client.post().uri(url).exchange((request, response) -> "ignored"));
    for (int status : List.of(307, 409)) {
      routes.work = () -> response().setStatus(status);
      for (Work call : calls) {
        Work work =
            () -> {
              debitBySql();
              call.run();
            };
        var failure = assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
        assertSays("responded with " + status + " to `call1`", failure);
      }
    }
    assertBooks(100, 10);
  }

  @Test
  void anInterceptorMayRepeatACallAfterAGatewaysError() throws Exception {
    var requests = new AtomicInteger();
    routes.work =
        () -> {
          if (requests.incrementAndGet() == 1) {
            throw new ResponseStatusException(HttpStatus.SERVICE_UNAVAILABLE);
          }
          take();
        };
    ClientHttpRequestInterceptor repeating =
        (request, body, execution) -> {
          execution.execute(request, body).close();
          return execution.execute(request, body);
        };
    var client = http.mutate().requestInterceptors(all -> all.add(0, repeating)).build();
    in.required(() -> client.post().uri("/stock/work").retrieve().toBodilessEntity());
    assertBooks(100, 9);
  }

  @Test
  void aResponseWithoutBranchesNamesItsCall() throws Exception {
    routes.work = () -> {};
    in.required(
        () -> {
          var headers = http.post().uri("/stock/work").retrieve().toBodilessEntity().getHeaders();
          assertEquals("call1", headers.getFirst("Handfast-Joined-Call"));
        });
  }

  private int postWith(Map<String, String> headers, JoinCall call) {
    return RestClient.create(shop.url)
        .post()
        .uri("/stock/work")
        .headers(sent -> headers.forEach(sent::set))
        .exchange(
            (request, response) -> {
              int status = response.getStatusCode().value();
              if (call != null) {
                call.responded(status, response.getHeaders().getValuesAsList("Handfast-Joined"));
              }
              return status;
            });
  }

  @Test
  void aLostResponseIsWorthAnotherTry() {
    routes.work = this::take;
    Work work =
        () -> {
          JoinCall call = transactions.current().call();
          assertEquals(200, postWith(call.headers(), null));
          call.responded(502, List.of());
        };
    assertThrows(ConcurrencyFailureException.class, () -> in.required(work));
    assertBooks(100, 10);
  }

  @Test
  void aRepeatedOrLateCallDoesNoWork() throws Exception {
    routes.work = this::take;
    var headers = new HashMap<String, String>();
    in.required(
        () -> {
          JoinCall call = transactions.current().call();
          headers.putAll(call.headers());
          assertEquals(200, postWith(headers, call));
          assertEquals(409, postWith(headers, null));
        });
    headers.computeIfPresent("Handfast-Join", (name, ticket) -> ticket + "0");
    assertEquals(409, postWith(headers, null));
    assertBooks(100, 9);
  }
}
