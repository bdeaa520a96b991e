package dev.handfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import dev.handfast.AbortedException;
import dev.handfast.CallRefusedException;
import dev.handfast.Handfast;
import dev.handfast.JoinCall;
import dev.handfast.JoinedTransaction;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;

/** The command {@code serve}, and the route of a service that joins. */
final class Server {
  private static HttpClient http;

  private Server() {}

  static Object serve(Command command) throws Exception {
    Handfast client = command.client();
    var keyed = new KeyedRoute(client, command.pool(), command.fields().object("keys"));
    HttpServer server = create();
    server.createContext("/joined", exchange -> joined(client, exchange));
    server.createContext("/keyed", keyed);
    StepRoutes.add(server, command);
    return start(server);
  }

  /** A server on a free port, which has not started. */
  static HttpServer create() throws IOException {
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.setExecutor(Executors.newCachedThreadPool());
    return server;
  }

  static Object start(HttpServer server) {
    server.start();
    return Map.of("port", server.getAddress().getPort());
  }

  static HttpResponse<String> send(HttpRequest request) {
    try {
      return http().send(request, HttpResponse.BodyHandlers.ofString());
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    } catch (InterruptedException e) {
      throw new IllegalStateException(e);
    }
  }

  static void get(String url) {
    send(HttpRequest.newBuilder(URI.create(url)).build());
  }

  private static synchronized HttpClient http() {
    if (http == null) {
      http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    }
    return http;
  }

  private static void joined(Handfast client, HttpExchange exchange) throws IOException {
    JsonObject body = JsonObject.parse(new String(exchange.getRequestBody().readAllBytes(), UTF_8));
    UnaryOperator<String> header = exchange.getRequestHeaders()::getFirst;
    int status = body.get("status") == null ? 200 : (int) body.number("status");
    String response;
    Runnable streamed = () -> {};
    try (JoinedTransaction tx =
        client.join(
            header.apply(JoinCall.JOIN_HEADER),
            header.apply("traceparent"),
            header.apply("tracestate"))) {
      try {
        Actions actions = new Actions(client, tx);
        Map<String, Object> result = work(actions, body);
        streamed = () -> actions.run(body.objects("streamed"));
        result.put("traceparent", header.apply("traceparent"));
        response = Json.write(result);
      } catch (SQLException | RuntimeException e) {
        tx.abort(e);
        status = 500;
        response = "{}";
      }
      if (tx.refusal().isPresent()) {
        throw tx.refusal().get();
      }
      tx.endWithHeaders(status).forEach(exchange.getResponseHeaders()::set);
    } catch (CallRefusedException e) {
      status = e.status();
      response = e.body();
    } catch (AbortedException e) {
      status = 500;
      response = "{}";
    }
    respond(exchange, status, response, streamed);
  }

  private static Map<String, Object> work(Actions actions, JsonObject body) throws SQLException {
    Consumer<String> stop =
        at -> {
          if (body.get("stops_url") instanceof String url) {
            get(url + "/" + at);
          }
        };
    stop.accept("opened");
    actions.join(body, stop);
    actions.run(body.objects("actions"));
    if (body.flag("fail")) {
      throw new OwnError();
    }
    stop.accept("worked");
    return actions.addTo(new HashMap<>());
  }

  static void respond(HttpExchange exchange, int status, String json) throws IOException {
    respond(exchange, status, json, () -> {});
  }

  private static void respond(HttpExchange exchange, int status, String json, Runnable streamed)
      throws IOException {
    try (exchange) {
      byte[] bytes = json.getBytes(UTF_8);
      exchange.getResponseHeaders().set("Content-Type", "application/json");
      exchange.sendResponseHeaders(status, bytes.length);
      exchange.getResponseBody().write(bytes, 0, 1);
      exchange.getResponseBody().flush();
      streamed.run();
      exchange.getResponseBody().write(bytes, 1, bytes.length - 1);
    }
  }
}
