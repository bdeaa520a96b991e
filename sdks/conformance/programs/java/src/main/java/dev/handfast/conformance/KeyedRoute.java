package dev.handfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpHandler;
import dev.handfast.Handfast;
import dev.handfast.idempotency.IdempotencyFilter;
import dev.handfast.idempotency.KeyRule;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.BiConsumer;
import javax.sql.DataSource;
import org.apache.catalina.Context;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.startup.Tomcat;

/**
 * Passes {@code POST /keyed} on to Tomcat, because the middleware is a servlet filter. Tomcat
 * starts with the first such request, since most programs get none.
 */
final class KeyedRoute implements HttpHandler {
  // The JDK's client and server write these themselves.
  private static final String OF_CONNECTION =
      "(?i)connection|content-length|date|expect|host|keep-alive|transfer-encoding|upgrade";

  private final IdempotencyFilter filter;
  private final DataSource pool;
  private URI address;

  /** Takes the command's {@code keys}, or null. */
  KeyedRoute(Handfast client, DataSource pool, JsonObject keys) {
    this.pool = pool;
    filter =
        filterOf(client, keys == null ? new JsonObject(Map.of("caller", List.of("nobody"))) : keys);
    // Tomcat would do this only with the first request.
    filter.init(null);
  }

  private static IdempotencyFilter filterOf(Handfast client, JsonObject keys) {
    List<KeyRule> rules =
        keys.text("if_unknown").equals("run")
            ? List.of(KeyRule.of("POST /keyed").runIfUnknown())
            : List.of();
    var filter = new IdempotencyFilter(client, "conformance", rules);
    if (keys.get("caller") != null) {
      filter = filter.caller(keys.texts("caller").toArray(String[]::new));
    }
    return keys.get("user") instanceof String header
        ? filter.user(request -> request.getHeader(header))
        : filter;
  }

  private static void copyHeaders(Map<String, List<String>> all, BiConsumer<String, String> add) {
    all.forEach(
        (name, values) -> {
          if (!name.matches(OF_CONNECTION)) {
            values.forEach(value -> add.accept(name, value));
          }
        });
  }

  @Override
  public void handle(HttpExchange exchange) throws IOException {
    byte[] body = exchange.getRequestBody().readAllBytes();
    HttpRequest.Builder request =
        HttpRequest.newBuilder(address()).POST(HttpRequest.BodyPublishers.ofByteArray(body));
    copyHeaders(exchange.getRequestHeaders(), request::header);
    HttpResponse<String> response = Server.send(request.build());
    copyHeaders(response.headers().map(), exchange.getResponseHeaders()::add);
    Server.respond(exchange, response.statusCode(), response.body());
  }

  private synchronized URI address() throws IOException {
    if (address == null) {
      Tomcat tomcat = new Tomcat();
      // The program is killed, so it could not remove a temporary directory.
      tomcat.setBaseDir("sdks/conformance/programs/java/target/tomcat");
      tomcat.setPort(0);
      tomcat.getConnector().setProperty("address", "127.0.0.1");
      Context context = tomcat.addContext("", null);
      context.addServletContainerInitializer(
          (classes, servlets) -> {
            servlets.addServlet("keyed", new Keyed(pool)).addMapping("/keyed");
            servlets.addFilter("keys", filter).addMappingForUrlPatterns(null, false, "/*");
          },
          null);
      try {
        tomcat.start();
      } catch (LifecycleException e) {
        throw new IOException(e);
      }
      address = URI.create("http://127.0.0.1:" + tomcat.getConnector().getLocalPort() + "/keyed");
    }
    return address;
  }

  private static final class Keyed extends HttpServlet {
    private static final long serialVersionUID = 1;

    private final transient DataSource pool;

    Keyed(DataSource pool) {
      this.pool = pool;
    }

    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse response)
        throws IOException, ServletException {
      String body = new String(request.getInputStream().readAllBytes(), UTF_8);
      try (Connection connection = pool.getConnection()) {
        Pools.execute(connection, JsonObject.parse(body).texts("sql"));
      } catch (SQLException e) {
        throw new ServletException(e);
      }
      response.setStatus(201);
      response.setContentType("application/json");
      response.getWriter().write(Json.write(Map.of("nonce", UUID.randomUUID().toString())));
    }
  }
}
