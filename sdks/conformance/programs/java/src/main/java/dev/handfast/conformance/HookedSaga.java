package dev.handfast.conformance;

import dev.handfast.Branch;
import dev.handfast.OnExhausted;
import dev.handfast.SagaRun;
import dev.handfast.StepLimit;
import dev.handfast.Template;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.saga.Output;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaCall;
import dev.handfast.service.Database;
import dev.handfast.service.Refused;
import dev.handfast.service.RetryLater;
import java.math.BigDecimal;
import java.net.URI;
import java.net.http.HttpRequest;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.UnaryOperator;

/** Declares a saga whose functions ask the scenario what to do. */
final class HookedSaga {
  record Order(String note, int count, BigDecimal price, List<String> lines) {}

  private static final Set<String> NO_OPTIONS =
      Set.of(
          "name", "function", "needs", "undo", "timeout", "on_exhausted", "concurrency", "limit");

  private final Saga<Order> saga;
  private final Database database;
  private final String hook;
  private final Command command;
  private final Map<String, Output<?>> outputs = new HashMap<>();
  private final Set<String> lists = new HashSet<>();

  private HookedSaga(Command command, JsonObject fields) {
    saga =
        begin(command, fields, Order.class)
            .deadline(Duration.ofMillis(fields.number("deadline_ms")));
    if (fields.get("input") != null) {
      saga.inputSchema(Json.write(fields.get("input")));
    }
    onExhaustedIn(fields).ifPresent(saga::onExhausted);
    Optional.ofNullable(fields.object("queue")).ifPresent(this::setQueue);
    this.command = command;
    // A pool connects only when it is used.
    boolean hasDatabase = command.fields().get("database") != null;
    database = Database.of(hasDatabase ? command.pool() : Pools.at("postgres://a@127.0.0.1:1/b"));
    hook = command.fields().text("hook");
  }

  /** The saga without its branches. */
  static <I> Saga<I> begin(Command command, JsonObject fields, Class<I> input) {
    String name = fields.text("name");
    int version = (int) fields.number("version");
    Saga<I> saga =
        fields.flag("in_workers")
            ? Saga.of(name, version, input)
            : Saga.of(name, version, "service", input).prefix(command.fields().text("prefix"));
    return fields.get("edition") instanceof Long year ? saga.edition(year.intValue()) : saga;
  }

  static Saga<Order> declare(Command command, JsonObject fields) {
    HookedSaga declared = new HookedSaga(command, fields);
    for (JsonObject branch : fields.objects("branches")) {
      declared.outputs.put(branch.text("name"), declared.add(branch));
      if (branch.get("for_each") != null) {
        declared.lists.add(branch.text("name"));
      }
    }
    return declared.saga;
  }

  private void setQueue(JsonObject queue) {
    int concurrency = (int) queue.number("concurrency");
    if (queue.get("key") == null) {
      saga.queue(concurrency);
    } else if (concurrency == 0) {
      saga.queue(Template.of(queue.text("key")));
    } else {
      saga.queue(Template.of(queue.text("key")), concurrency);
    }
  }

  private static Optional<OnExhausted> onExhaustedIn(JsonObject fields) {
    return Optional.ofNullable((String) fields.get("on_exhausted"))
        .map(choice -> OnExhausted.valueOf(choice.toUpperCase(Locale.ROOT)));
  }

  private Output<?> add(JsonObject fields) {
    Branches reader = new Branches(false);
    String name = fields.text("name");
    Output<?>[] needs = fields.texts("needs").stream().map(outputs::get).toArray(Output<?>[]::new);
    UnaryOperator<Branch> options = branch -> reader.fill(branch, fields, NO_OPTIONS);
    Function function = new Function(fields);
    var concurrency = Optional.ofNullable((Long) fields.get("concurrency")).map(Long::intValue);
    Optional<StepLimit> limit =
        Optional.ofNullable(fields.object("limit"))
            .map(given -> reader.fill(StepLimit.create(), given, Set.of()));
    switch (fields.text("function")) {
      case "transaction" -> {
        var step = saga.transaction(name, Object.class, database, function::act);
        concurrency.ifPresent(step::concurrency);
        limit.ifPresent(step::limit);
        onExhaustedIn(fields).ifPresent(step::onExhausted);
        return (fields.flag("undo") ? step.undo(function::undo) : step).needs(needs).with(options);
      }
      case "external" -> {
        var step =
            saga.runsInWorkers()
                ? saga.external(name, Object.class, call -> function.act(null, call))
                : saga.external(name, Object.class, database, call -> function.act(null, call));
        concurrency.ifPresent(step::concurrency);
        limit.ifPresent(step::limit);
        onExhaustedIn(fields).ifPresent(step::onExhausted);
        if (fields.get("timeout") instanceof String time) {
          step.timeout(Duration.parse("PT" + time));
        }
        if (fields.flag("undo")) {
          step.undo((call, output) -> function.undo(null, call, output.orElse(null)));
        }
        return step.needs(needs).with(options);
      }
      case "after_commit" -> {
        var delivery = saga.afterCommit(name, database, function::act);
        concurrency.ifPresent(delivery::concurrency);
        limit.ifPresent(delivery::limit);
        return delivery.needs(needs).with(options);
      }
      case "after_abort" -> {
        var delivery = saga.afterAbort(name, database, function::act);
        concurrency.ifPresent(delivery::concurrency);
        limit.ifPresent(delivery::limit);
        return delivery.needs(needs).with(options);
      }
      default -> {
        if (fields.text("kind").equals("wait") && fields.flag("undo")) {
          Branch wait = reader.fill(Branch.waiting(name), fields, Set.of("name", "kind", "undo"));
          return saga.addWait(wait, Object.class).undo(database, function::undoSignal);
        }
        return saga.add(reader.branch(fields), Object.class);
      }
    }
  }

  private final class Function {
    private final JsonObject fields;

    Function(JsonObject fields) {
      this.fields = fields;
    }

    Object act(Connection connection, SagaCall<Order> call) throws Exception {
      return obey(connection, describe("do", call));
    }

    void undo(Connection connection, SagaCall<Order> call, Object output) throws Exception {
      Map<String, Object> given = describe("undo", call);
      given.put("output", output);
      obey(connection, given);
    }

    void undoSignal(Connection connection, SagaCall<Order> call, Object signal) throws Exception {
      Map<String, Object> given = describe("undo", call);
      given.put("outputs", Map.of(fields.text("name"), signal));
      obey(connection, given);
    }

    private Map<String, Object> describe(String kind, SagaCall<Order> call) {
      Map<String, Object> needed = new HashMap<>();
      for (String name : fields.texts("needs")) {
        Output<?> need = outputs.get(name);
        var found = lists.contains(name) ? call.findOutputs(need) : call.findOutput(need);
        needed.put(name, found.orElse(null));
      }
      Order order = call.input();
      Map<String, Object> given = new HashMap<>(Map.of("call", kind, "outputs", needed));
      given.putAll(Map.of("version", saga.version(), "step", fields.text("name")));
      given.putAll(Map.of("gid", call.gid(), "key", call.key()));
      given.put(
          "input",
          Map.of(
              "note", order.note(),
              "count", order.count(),
              "price", order.price().toPlainString(),
              "lines", order.lines()));
      if (fields.get("for_each") != null) {
        given.putAll(Map.of("item", call.item(String.class), "index", call.index()));
      }
      if (fields.text("function").equals("after_abort")) {
        SagaCall.Reason reason = call.reason();
        given.put("reason", Map.of("code", reason.code(), "branch", reason.branch()));
      }
      return given;
    }

    private Object obey(Connection connection, Map<String, Object> given) throws Exception {
      var body = HttpRequest.BodyPublishers.ofString(Json.write(given));
      HttpRequest request = HttpRequest.newBuilder(URI.create(hook)).POST(body).build();
      JsonObject told = JsonObject.parse(Server.send(request).body());
      if (connection != null) {
        Pools.execute(connection, told.texts("sql"), told.flag("swallow"));
        end(connection, told.text("end"));
      }
      injectFaults(told);
      if (told.get("pause") instanceof String url) {
        Server.get(url);
      }
      if (told.get("retry_later_ms") instanceof Long time) {
        throw new RetryLater(Duration.ofMillis(time));
      } else if (told.get("refuse") != null) {
        throw new Refused(told.get("refuse"));
      } else if (told.flag("fail")) {
        throw new OwnError();
      } else if (told.flag("later")) {
        return new CompletableFuture<>();
      } else if (told.flag("bad_output")) {
        return Double.NaN;
      }
      return told.get("output");
    }
  }

  private void injectFaults(JsonObject told) throws InterruptedException {
    if (told.get("block_ms") instanceof Long time) {
      Thread.sleep(time);
    }
    if (told.get("hang") instanceof String url) {
      // `join` ignores interrupts.
      CompletableFuture.runAsync(() -> Server.get(url), task -> new Thread(task).start()).join();
    }
    if (told.flag("exit")) {
      Runtime.getRuntime().halt(1);
    }
    if (told.get("await_run") instanceof String gid) {
      Run.of(command.client(), gid).await();
    }
    if (told.get("start_child") != null) {
      JsonObject child = told.object("start_child");
      command.client().startSaga(SagaRun.of(child.text("saga")).gid(child.text("gid")));
    }
  }

  private static void end(Connection connection, String how) {
    try {
      switch (how) {
        case "commit" -> connection.commit();
        case "rollback" -> connection.rollback();
        default -> {}
      }
    } catch (SQLException e) {
      // The scenario's application ignores it.
    }
  }
}
