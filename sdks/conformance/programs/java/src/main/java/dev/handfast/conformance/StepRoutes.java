package dev.handfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpServer;
import dev.handfast.Handfast;
import dev.handfast.internal.JsonObject;
import dev.handfast.service.Database;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Refused;
import dev.handfast.service.Service;
import dev.handfast.service.ServiceCall;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** The routes of {@code serve} that the node calls. */
final class StepRoutes {
  private StepRoutes() {}

  static void add(HttpServer server, Command command) throws SQLException {
    Database database = SagaCommands.install(command);
    Service service = Service.signed(command.fields().text("secret"));
    Handfast client = command.client();
    Map<String, String> jobs = new ConcurrentHashMap<>();
    Service.JobStore store = (connection, call) -> jobs.put(call.gid(), call.toJob());

    server.createContext("/do", new JdkHandler(service.step(database, StepRoutes::work)));
    server.createContext("/undo", new JdkHandler(service.step(database, StepRoutes::work)));
    server.createContext("/later", new JdkHandler(service.laterStep(database, store)));
    server.createContext("/ask", new JdkHandler(service.ask(database)));
    server.createContext(
        "/jobs/",
        exchange -> {
          String gid = exchange.getRequestURI().getPath().substring("/jobs/".length());
          int status = 200;
          try {
            service.finish(client, database, jobs.get(gid), StepRoutes::work);
          } catch (Exception e) {
            status = 500;
          }
          Server.respond(exchange, status, "{}");
        });
  }

  private static Object work(Connection connection, ServiceCall call) throws SQLException {
    JsonObject body = JsonObject.parse(new String(call.body(), UTF_8));
    Pools.execute(connection, body.texts("sql"), body.flag("swallow"));
    if (body.flag("refuse")) {
      throw new Refused(Map.of("refused", true));
    } else if (body.flag("fail")) {
      throw new OwnError();
    }
    return body.get("output");
  }
}
