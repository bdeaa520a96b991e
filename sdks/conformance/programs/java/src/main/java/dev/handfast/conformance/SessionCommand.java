package dev.handfast.conformance;

import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.Transaction;
import dev.handfast.internal.JsonObject;
import java.sql.SQLException;
import java.util.Map;

/** The command {@code session}. */
final class SessionCommand {
  private final Command command;
  private final JsonObject fields;
  private Actions actions = new Actions();
  private int runs;

  SessionCommand(Command command) {
    this.command = command;
    this.fields = command.fields();
  }

  Object run() {
    Map<String, Object> result = Outcomes.of(this::transact, () -> fields.objects("branches"));
    if (Thread.interrupted() && result.get("outcome").equals("aborted")) {
      return Map.of("cancelled", true);
    }
    result.put("ran", runs > 0);
    result.put("runs", runs);
    return actions.addTo(result);
  }

  private Result transact() {
    Request request = command.request().deadline(command.duration("deadline_ms"));
    if (fields.get("isolation") instanceof String isolation) {
      request = request.isolation(isolation);
    }
    if (fields.flag("declare")) {
      request =
          request.sessions(
              fields.objects("joins").stream()
                  .map(join -> join.text("resource"))
                  .toArray(String[]::new));
    }
    int attempts = (int) fields.number("attempts");
    Handfast client = command.client();
    return attempts > 0
        ? client.retry(request, attempts, this::block)
        : client.transaction(request, this::block);
  }

  private void block(Transaction tx) throws SQLException {
    actions = new Actions(command.client(), tx, command.reader());
    runs++;
    command.stop("opened");
    actions.join(fields, command::stop);
    for (Branch branch : command.branches()) {
      tx.add(branch);
    }
    actions.run(fields.objects("actions"));
    if (fields.flag("fail")) {
      throw new OwnError();
    }
    command.stop("worked");
    if (fields.flag("cancel")) {
      Thread.currentThread().interrupt();
    }
  }
}
