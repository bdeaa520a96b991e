package dev.handfast.conformance;

import dev.handfast.Message;
import dev.handfast.OutboxDelivery;
import dev.handfast.WithCommit;
import dev.handfast.conformance.HookedSaga.Order;
import dev.handfast.internal.JsonObject;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Map;

/** The command that writes to the outbox table. */
final class WithCommitCommand {
  private WithCommitCommand() {}

  static Object run(Command command) throws SQLException {
    JsonObject fields = command.fields();
    Saga<Order> saga = HookedSaga.declare(command, fields.objects("sagas").get(0));
    Deque<Run> runs = new ArrayDeque<>();
    try (Connection db = command.pool().getConnection()) {
      db.setAutoCommit(false);
      WithCommit outbox = command.client().withCommit(db);
      for (JsonObject request : fields.objects("requests")) {
        String gid = request.text("gid");
        switch (request.text("do")) {
          case "start" -> runs.add(saga.start(outbox, gid, orderOf(request.object("input"))));
          case "signal" -> outbox.signal(gid, request.text("name"), request.get("data"));
          case "cancel" -> outbox.cancel(gid, request.text("reason"));
          default -> outbox.deliver(deliveryOf(request));
        }
      }
      if (fields.flag("fail")) {
        db.rollback();
      } else {
        db.commit();
      }
    }
    if (fields.get("wait_ms") == null) {
      return Map.of("done", true);
    }
    command.stop("ended");
    return Runs.withAllSteps(command, () -> runs.getLast().await(command.duration("wait_ms")));
  }

  private static Order orderOf(JsonObject input) {
    BigDecimal price = new BigDecimal(input.text("price"));
    return new Order(input.text("note"), (int) input.number("count"), price, input.texts("lines"));
  }

  private static OutboxDelivery deliveryOf(JsonObject request) {
    Message message = Message.of(request.text("type")).data(request.get("data"));
    return OutboxDelivery.of(request.text("resource"), message).gid(request.text("gid"));
  }
}
