package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.sun.net.httpserver.HttpServer;
import dev.handfast.JoinCall;
import dev.handfast.spring.shop.Methods.Work;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.http.HttpClient;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.http.client.BufferingClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.HttpComponentsClientHttpRequestFactory;
import org.springframework.http.client.JdkClientHttpRequestFactory;
import org.springframework.http.client.JettyClientHttpRequestFactory;
import org.springframework.http.client.ReactorClientHttpRequestFactory;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.web.client.RestClient;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;

/** A ticket follows a redirect only to a listed service, whatever the HTTP client would do. */
class RedirectsTest extends ShopTestBase {
  private final List<String> ticketsAtOtherHost = new CopyOnWriteArrayList<>();
  private HttpServer otherHost;

  /** Each of them follows redirects. */
  static Stream<ClientHttpRequestFactory> factories() {
    HttpClient jdk = HttpClient.newBuilder().followRedirects(HttpClient.Redirect.NORMAL).build();
    return Stream.of(
        new JdkClientHttpRequestFactory(jdk),
        new BufferingClientHttpRequestFactory(new JdkClientHttpRequestFactory(jdk)),
        new SimpleClientHttpRequestFactory(),
        new HttpComponentsClientHttpRequestFactory(),
        new JettyClientHttpRequestFactory(),
        new ReactorClientHttpRequestFactory(
            reactor.netty.http.client.HttpClient.create().followRedirect(true)));
  }

  @BeforeEach
  void startOtherHost() throws IOException {
    otherHost = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    otherHost.createContext(
        "/",
        exchange -> {
          try (exchange) {
            ticketsAtOtherHost.add(exchange.getRequestHeaders().getFirst(JoinCall.JOIN_HEADER));
            exchange.sendResponseHeaders(204, -1);
          }
        });
    otherHost.start();
  }

  @AfterEach
  void stopOtherHost() {
    otherHost.stop(0);
  }

  private void redirectTo(String location) {
    routes.work =
        () -> {
          var request = (ServletRequestAttributes) RequestContextHolder.currentRequestAttributes();
          request.getResponse().setStatus(307);
          request.getResponse().setHeader("Location", location);
        };
  }

  private String otherUrl() {
    return "http://127.0.0.1:" + otherHost.getAddress().getPort() + "/stock/inner";
  }

  private static String get(RestClient client) {
    return client.get().uri("/stock-gateway").retrieve().body(String.class);
  }

  @ParameterizedTest
  @MethodSource("factories")
  void onlyAListedServiceGetsTheTicket(ClientHttpRequestFactory factory) throws Exception {
    RestClient client = http.mutate().requestFactory(factory).build();
    redirectTo(otherUrl());
    Work work =
        () -> {
          debitBySql();
          get(client);
        };
    Exception failure = assertThrows(Exception.class, () -> in.required(work));
    assertEquals(List.of(), ticketsAtOtherHost);
    assertEquals(UnexpectedRollbackException.class, failure.getClass());
    assertSays("responded with 307", failure);

    // Other calls of the client still follow redirects.
    get(client);
    assertNull(ticketsAtOtherHost.getFirst());

    redirectTo("/stock/inner");
    in.required(() -> assertEquals("listed", get(client)));
    assertBooks(100, 10);
  }

  @Test
  void aLaterInterceptorRunsOnce() throws Exception {
    RestClient client =
        http.mutate()
            .requestInterceptor(
                (request, body, execution) -> {
                  heard.add(request.getURI().getPath());
                  return execution.execute(request, body);
                })
            .build();
    redirectTo("/stock/inner");
    in.required(() -> assertEquals("listed", get(client)));
    assertEquals(List.of("/stock-gateway"), heard);
  }
}
