package dev.handfast.conformance;

import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Message;
import dev.handfast.Outbox;
import dev.handfast.Request;
import dev.handfast.internal.JsonObject;
import dev.handfast.lock.FencedOffException;
import dev.handfast.lock.Lease;
import dev.handfast.lock.LeaseLostException;
import dev.handfast.lock.LockRequest;
import dev.handfast.lock.Locks;
import dev.handfast.service.Database;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;

/** The commands that work in local transactions. */
final class SagaCommands {
  private SagaCommands() {}

  static Object run(Command command) throws Exception {
    String operation = command.fields().text("op");
    return switch (operation) {
      case "outbox" -> outbox(command);
      case "lock" -> lock(command);
      case "code_definition" -> CodeSagas.definition(command);
      case "code_serve" -> CodeSagas.serve(command);
      case "code_register" -> CodeSagas.register(command);
      case "code_start" -> CodeSagas.start(command);
      case "code_with_commit" -> WithCommitCommand.run(command);
      case "code_run" -> CodeSagas.run(command);
      case "code_work" -> CodeSagas.work(command);
      case "code_erase" -> CodeSagas.erase(command);
      case "code_list" -> CodeSagas.list(command);
      case "code_stop" -> CodeSagas.stop();
      default -> throw new IllegalArgumentException("there is no operation " + operation);
    };
  }

  static Database install(Command command) throws SQLException {
    Database database = Database.of(command.pool());
    database.install();
    return database;
  }

  private static Object outbox(Command command) throws SQLException {
    install(command);
    JsonObject fields = command.fields();
    JsonObject ask = fields.object("ask");
    Database database = Database.of(stoppingAtFirstUse(command));
    Outbox outbox =
        new Outbox(command.client(), database, ask.text("resource"), Call.of(ask.text("call")));
    Message message = Message.of(fields.text("type")).data(fields.get("data"));
    Request request =
        command
            .request()
            .deadline(command.duration("deadline_ms"))
            .branches(Branch.delivery("tell", fields.text("resource")).message(message));
    AtomicReference<Actions> actions = new AtomicReference<>(new Actions());
    Outbox.Work work =
        (connection, tx) -> {
          actions.set(new Actions(command.client(), tx));
          actions.get().sessions.put("", connection);
          Pools.execute(connection, fields.texts("sql"));
          actions.get().run(fields.objects("actions"));
          if (fields.flag("fail")) {
            throw new OwnError();
          }
          command.stop("worked");
        };
    Map<String, Object> outcome = Outcomes.of(() -> outbox.run(request, work), List::of);
    return actions.get().addTo(outcome);
  }

  /** The application has no other code between the opening request and the local transaction. */
  private static DataSource stoppingAtFirstUse(Command command) {
    AtomicBoolean isUsed = new AtomicBoolean();
    InvocationHandler stopping =
        (self, method, arguments) -> {
          if (!isUsed.getAndSet(true)) {
            command.stop("opened");
          }
          return method.invoke(command.pool(), arguments);
        };
    Class<?>[] types = {DataSource.class};
    return (DataSource) Proxy.newProxyInstance(Command.class.getClassLoader(), types, stopping);
  }

  private static Object lock(Command command) throws SQLException {
    Database database = install(command);
    JsonObject fields = command.fields();
    LockRequest request =
        LockRequest.of(fields.text("name"))
            .ttl(command.duration("ttl_ms"))
            .waitAtMost(command.duration("wait_ms"));
    Map<String, Object> result = new HashMap<>(Map.of("lost", false, "wrote", true));
    try (Lease lease = new Locks(command.client()).acquire(request)) {
      result.put("token", lease.fence().token());
      command.stop("held");
      if (fields.flag("until_lost")) {
        lease.lost().toCompletableFuture().join();
      }
      try {
        database.fenced(
            lease.fence(),
            connection -> {
              Pools.execute(connection, fields.texts("sql"));
              return null;
            });
      } catch (FencedOffException e) {
        result.put("wrote", false);
      }
    } catch (LeaseLostException e) {
      result.put("lost", true);
    }
    return result;
  }
}
