package dev.handfast.conformance;

import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Handfast;
import dev.handfast.JoinCall;
import dev.handfast.Message;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.Transaction;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import java.io.UncheckedIOException;
import java.net.URI;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** Runs the actions of one block: application code that ignores its errors. */
final class Actions {
  /** By their resources. That of an outbox has the empty name. */
  final Map<String, Connection> sessions = new HashMap<>();

  private final Handfast client;
  private final Transaction tx;
  private final Branches reader;
  private final List<String> raised = new ArrayList<>();
  private final List<Integer> statuses = new ArrayList<>();
  private final List<Object> responses = new ArrayList<>();

  /** For a block that has not run. */
  Actions() {
    this(null, null);
  }

  Actions(Handfast client, Transaction tx) {
    this(client, tx, new Branches(true));
  }

  Actions(Handfast client, Transaction tx, Branches reader) {
    this.client = client;
    this.reader = reader;
    this.tx = tx;
  }

  Map<String, Object> addTo(Map<String, Object> result) {
    result.put("raised", raised);
    if (!statuses.isEmpty()) {
      result.put("statuses", statuses);
      result.put("responses", responses);
    }
    return result;
  }

  /** Joins the command's {@code joins}, and runs their statements. */
  void join(JsonObject command, Consumer<String> stop) throws SQLException {
    for (JsonObject join : command.objects("joins")) {
      String resource = join.text("resource");
      sessions.put(resource, tx.join(resource, Pools.at(join.text("database"))));
      stop.accept("joined:" + resource);
      Pools.execute(sessions.get(resource), join.texts("sql"), command.flag("swallow"));
    }
  }

  void run(List<JsonObject> actions) {
    for (JsonObject action : actions) {
      try {
        run(action, sessions.get(action.text("join")));
      } catch (SQLException | RuntimeException e) {
        raised.add(action.text("id"));
      }
    }
  }

  private void run(JsonObject action, Connection connection) throws SQLException {
    switch (action.text("do")) {
      case "sql" -> Pools.execute(connection, List.of(action.text("statement")));
      case "commit" -> connection.commit();
      case "rollback" -> connection.rollback();
      case "call" -> call(action);
      case "deliver" -> deliver(action);
      case "step" -> step(action);
      case "start_saga" -> startSaga(action);
      default -> {
        Savepoint savepoint = connection.setSavepoint();
        run(action.objects("actions"));
        Runnable beside = () -> run(action.objects("beside"));
        CompletableFuture.runAsync(beside, task -> new Thread(task).start()).join();
        if (action.flag("fail")) {
          connection.rollback(savepoint);
          throw new OwnError();
        }
        connection.releaseSavepoint(savepoint);
      }
    }
  }

  private void startSaga(JsonObject action) {
    SagaRun run = SagaRun.of(action.text("saga")).gid(action.text("gid"));
    if (action.flag("outside")) {
      client.outsideTransaction(() -> client.startSaga(run));
    } else {
      client.startSaga(run);
    }
  }

  private void step(JsonObject action) {
    Call charge = Call.of("POST /charges").body(Map.of("amount", 30));
    Branch step = Branch.step(action.text("id"), action.text("resource")).action(charge);
    Map<?, ?> output = tx.step(step.undo(Call.of("POST /refunds")), Map.class);
    if (!output.toString().equals("{amount=30}")) {
      throw new OwnError();
    }
  }

  private void deliver(JsonObject action) {
    JsonObject templates = action.object("templates");
    for (String field : templates == null ? Set.<String>of() : templates.map().keySet()) {
      List<String> parts = templates.texts(field);
      action
          .object("data")
          .map()
          .put(field, Template.of("").plus(parts.get(0)).plus(Template.of(parts.get(1))));
    }
    tx.deliver(
        action.text("id"),
        action.text("resource"),
        Message.of(action.text("type")).data(reader.withTemplates(action.get("data"))));
  }

  private void call(JsonObject action) {
    JoinCall call = tx.call();
    HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(action.text("url")));
    request
        .header("Content-Type", "application/json")
        .POST(HttpRequest.BodyPublishers.ofString(Json.write(action.get("body"))));
    call.headers().forEach(request::header);
    boolean hasFailed = false;
    for (long time = 0; time < Math.max(1, action.number("times")); time++) {
      HttpResponse<String> response = null;
      try {
        response = Server.send(request.build());
      } catch (UncheckedIOException e) {
        call.failed(e);
      }
      JsonObject body = response == null ? null : JsonObject.parse(response.body());
      statuses.add(response == null ? null : response.statusCode());
      responses.add(body == null ? null : body.map());
      if (response != null && !Boolean.FALSE.equals(action.get("report"))) {
        call.responded(response.statusCode(), response.headers().allValues(JoinCall.JOINED_HEADER));
      }
      hasFailed |= response == null || response.statusCode() / 100 != 2;
    }
    if (hasFailed) {
      throw new OwnError();
    }
  }
}
