package dev.handfast.conformance;

import dev.handfast.Branch;
import dev.handfast.Receipt;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.SagaRun;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** The commands for whole transactions and stored sagas. */
final class Runs {
  private Runs() {}

  static Object submit(Command command) {
    Request request = command.request().branches(command.branches());
    Object input = command.fields().get("input");
    return Outcomes.of(
        () -> command.client().run(input == null ? request : request.input(input)),
        () -> command.fields().objects("branches"));
  }

  static Object snapshot(Command command) {
    Result result =
        command.client().run(Request.create().isolation("snapshot").branches(command.branches()));
    Map<String, Object> results = new HashMap<>();
    for (Branch branch : command.branches()) {
      Stream<Result.Rows> sets = result.rows(branch.name()).orElseThrow().stream();
      results.put(
          branch.name(),
          sets.map(set -> Map.of("columns", set.columns(), "rows", set.rows())).toList());
    }
    return Map.of("results", results);
  }

  static Object saga(Command command) {
    JsonObject fields = command.fields();
    SagaRun run = SagaRun.of(fields.text("name")).input(fields.get("input"));
    return withAllSteps(
        command,
        () ->
            command.client().runSaga(fields.get("gid") instanceof String gid ? run.gid(gid) : run));
  }

  static Object start(Command command) {
    return Map.of(
        "started", command.client().start(command.request().branches(command.branches())));
  }

  static Object await(Command command) {
    return withAllSteps(
        command,
        () -> command.client().await(command.fields().text("gid"), command.duration("wait_ms")));
  }

  static Object signal(Command command) {
    JsonObject fields = command.fields();
    return shown(
        command.client().signal(fields.text("gid"), fields.text("name"), fields.get("data")));
  }

  static Object cancel(Command command) {
    JsonObject fields = command.fields();
    return shown(command.client().cancelDelivery(fields.text("gid"), fields.text("branch")));
  }

  static Object cancelRun(Command command) {
    command.client().cancel(command.fields().text("gid"), "cancelled");
    return Map.of("cancelled", true);
  }

  private static Object shown(Receipt receipt) {
    Map<String, Object> shown =
        new HashMap<>(Map.of("gid", receipt.gid(), "branch", receipt.branch()));
    shown.putAll(Map.of("status", receipt.status(), "differs", receipt.differs()));
    if (receipt.unusedAs() != null) {
      shown.put("unused_as", receipt.unusedAs());
    }
    return shown;
  }

  /** Asks the node for the names of the steps, which an application knows. */
  static Object withAllSteps(Command command, Supplier<Result> run) {
    AtomicReference<Result> result = new AtomicReference<>();
    return Outcomes.of(
        () -> result.updateAndGet(none -> run.get()),
        () -> {
          String path = "/v1/transactions/" + result.get().gid();
          return Internals.get().send(command.client(), "GET", path, null).objects("branches");
        });
  }
}
