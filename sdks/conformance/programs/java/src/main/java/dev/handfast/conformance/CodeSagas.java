package dev.handfast.conformance;

import com.sun.net.httpserver.HttpServer;
import dev.handfast.Erasure;
import dev.handfast.RunFilter;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.saga.MissingHandlersException;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.UnservedRuns;
import dev.handfast.saga.Worker;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Service;
import java.io.IOException;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** The commands for sagas in code. */
final class CodeSagas {
  private static Worker worker;

  private CodeSagas() {}

  static Object definition(Command command) {
    Saga<?> saga = HookedSaga.declare(command, command.fields().objects("sagas").get(0));
    return Map.of("definition", Json.parse(saga.definition()));
  }

  static Object serve(Command command) throws IOException, SQLException {
    SagaCommands.install(command);
    SagaHandler handler = handler(command, Service.signed(command.fields().text("secret")));
    HttpServer server = Server.create();
    server.createContext("/", new JdkHandler(handler));
    return Server.start(server);
  }

  static Object register(Command command) {
    try {
      List<UnservedRuns> newer = handler(command, Service.unsigned()).register(command.client());
      return Map.of("newer", shown(newer));
    } catch (MissingHandlersException e) {
      return Map.of("error", "missing_handlers", "missing", shown(e.missing()));
    }
  }

  static Object start(Command command) {
    JsonObject fields = command.fields();
    JsonObject saga = fields.objects("sagas").get(0);
    Map<String, Object> input = fields.object("input").map();
    // The record could not hold an input that does not fit.
    String gid =
        HookedSaga.begin(command, saga, Map.class)
            .start(
                command.client(),
                fields.text("gid"),
                input,
                Map.of(),
                command.duration("delay_ms"));
    return Map.of("started", gid);
  }

  static Object run(Command command) {
    JsonObject fields = command.fields();
    var saga = HookedSaga.begin(command, fields.objects("sagas").get(0), Map.class);
    return Runs.withAllSteps(
        command,
        () -> saga.run(command.client(), fields.text("gid"), fields.object("input").map()));
  }

  static Object work(Command command) {
    worker = Worker.of(command.client(), declareAll(command));
    if (command.fields().get("concurrency") instanceof Long limit) {
      worker.concurrency(limit.intValue());
    }
    if (command.fields().get("grace_ms") instanceof Long ms) {
      worker.grace(Duration.ofMillis(ms));
    }
    if (command.fields().get("remove_rows_after_ms") instanceof Long ms) {
      worker.removeBarrierRowsAfter(Duration.ofMillis(ms));
    }
    worker.start();
    return Map.of("working", true);
  }

  static Object list(Command command) {
    List<String> gids = new ArrayList<>();
    RunFilter filter = RunFilter.create().saga(command.fields().text("name"));
    command.client().listRuns(filter).forEach(run -> gids.add(run.gid()));
    return Map.of("gids", gids);
  }

  static Object erase(Command command) {
    String gid = command.fields().text("gid");
    Erasure erasure =
        gid.isEmpty()
            ? command.client().erase(Map.of("customer", command.fields().text("name")), "")
            : command.client().erase(gid, "on request");
    return Map.of(
        "erased", erasure.erased(), "unfinished", List.copyOf(erasure.unfinished().keySet()));
  }

  static Object stop() {
    worker.close();
    return Map.of("working", false);
  }

  private static SagaHandler handler(Command command, Service service) {
    return SagaHandler.of(service, declareAll(command));
  }

  private static List<Saga<HookedSaga.Order>> declareAll(Command command) {
    List<JsonObject> sagas = command.fields().objects("sagas");
    return sagas.stream().map(saga -> HookedSaga.declare(command, saga)).toList();
  }

  private static List<?> shown(List<UnservedRuns> all) {
    return all.stream()
        .map(
            runs ->
                Map.of(
                    "saga", runs.saga(),
                    "version", runs.version(),
                    "steps", runs.steps(),
                    "gids", runs.gids()))
        .toList();
  }
}
