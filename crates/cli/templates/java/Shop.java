import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import dev.handfast.Handfast;
import dev.handfast.Message;
import dev.handfast.OutboxDelivery;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaCall;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.service.Refused;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.Executors;
import java.util.function.BiFunction;
import javax.sql.DataSource;
import org.postgresql.ds.PGSimpleDataSource;

/** Saves each order and starts its saga in one commit. It needs the SDK and PostgreSQL. */
public class Shop {
  static final String SAVE_ORDER =
      "INSERT INTO orders VALUES (?, 'pending') ON CONFLICT DO NOTHING";
  static final String CONFIRM = "UPDATE orders SET status = 'confirmed' WHERE gid = ?";
  static final String REJECT = "UPDATE orders SET status = 'rejected' WHERE gid = ?";
  static final String TAKE = "UPDATE stock SET free = free - 1 WHERE item = ? AND free > 0";
  static final String PUT_BACK = "UPDATE stock SET free = free + 1 WHERE item = ?";
  static final String FIND = "SELECT 1 FROM stock WHERE item = ?";
  static final String SAVE_RETURN = "INSERT INTO returns VALUES (?) ON CONFLICT DO NOTHING";
  static final String SERVER =
      System.getenv().getOrDefault("HANDFAST_SERVER", "http://127.0.0.1:7400");
  static final Handfast hf = Handfast.builder(SERVER).build();

  public record Order(String card, Long amount, String item, String address) {}

  public record Return(String item) {}

  record Response(int status, String text) {}

  static Saga<Order> checkout(Database database) {
    var checkout = Saga.of("checkout", 1, Order.class).deadline(Duration.ofDays(1));
    checkout
        .transaction(
            "reserve",
            database,
            (db, call) -> {
              if (update(db, TAKE, call.input().item()) == 0) {
                throw new Refused("sold out");
              }
            })
        .undo((db, call, output) -> update(db, PUT_BACK, call.input().item()));
    checkout.external("charge", Shop::charge).undo(Shop::refund);
    checkout.afterCommit("confirm", database, (db, call) -> update(db, CONFIRM, call.gid()));
    checkout.afterAbort("reject", database, (db, call) -> update(db, REJECT, call.gid()));
    return checkout;
  }

  // These two print what a real shop would ask its payment provider for.
  static void charge(SagaCall<Order> call) {
    if (call.input().card().equals("declined")) {
      throw new Refused("the card is declined");
    }
    System.out.println("charge " + call.input().amount() + " with the key " + call.key());
  }

  static void refund(SagaCall<Order> call) {
    System.out.println("refund any charge with the key " + call.key());
  }

  static Response place(DataSource source, Saga<Order> checkout, String gid, Order order) {
    boolean hasAmount = order.amount() != null && order.amount() > 0;
    if (isEmpty(order.card()) || !hasAmount || isEmpty(order.item()) || isEmpty(order.address())) {
      return new Response(400, "an order needs a card, an amount above 0, an item and an address");
    }
    try (Connection db = source.getConnection()) {
      db.setAutoCommit(false);
      if (update(db, SAVE_ORDER, gid) == 0) {
        return new Response(200, "accepted before");
      }
      checkout.start(hf.withCommit(db), gid, order);
      db.commit();
      return new Response(200, "accepted");
    } catch (SQLException error) {
      throw new IllegalStateException(error);
    }
  }

  static Response takeBack(DataSource source, String orderGid, Return returned) {
    if (isEmpty(returned.item())) {
      return new Response(400, "a return needs an item");
    }
    String gid = "return-" + orderGid; // Under the order's own gid, the return would be refused.
    try (Connection db = source.getConnection();
        PreparedStatement find = db.prepareStatement(FIND)) {
      db.setAutoCommit(false);
      find.setString(1, returned.item());
      if (!find.executeQuery().next()) {
        return new Response(404, "no such item");
      }
      if (update(db, SAVE_RETURN, gid) == 0) {
        return new Response(200, "returned before");
      }
      update(db, PUT_BACK, returned.item());
      Message message = Message.of("ItemReturned").data(returned);
      hf.withCommit(db).deliver(OutboxDelivery.of("mailer", message).gid(gid));
      db.commit();
      return new Response(200, "returned");
    } catch (SQLException error) {
      throw new IllegalStateException(error);
    }
  }

  static boolean isEmpty(String text) {
    return text == null || text.isEmpty();
  }

  static <T> Optional<T> parse(String body, Class<T> type) {
    try {
      return Optional.ofNullable(hf.codec().read(body, type));
    } catch (RuntimeException malformed) {
      return Optional.empty();
    }
  }

  static int update(Connection db, String sql, String value) throws SQLException {
    try (PreparedStatement statement = db.prepareStatement(sql)) {
      statement.setString(1, value);
      return statement.executeUpdate();
    }
  }

  /** Gives the handler the last part of the path, and the body. */
  static <T> void serve(HttpExchange call, Class<T> type, BiFunction<String, T, Response> handler)
      throws IOException {
    String path = call.getRequestURI().getPath();
    String body = new String(call.getRequestBody().readAllBytes(), StandardCharsets.UTF_8);
    Response response;
    try {
      String gid = path.substring(path.lastIndexOf('/') + 1);
      response =
          parse(body, type)
              .map(input -> handler.apply(gid, input))
              .orElse(new Response(400, "the body is not JSON of the expected form"));
    } catch (RuntimeException error) {
      response = new Response(500, error.toString()); // The client can safely repeat its request.
    }
    try (call) {
      call.getResponseHeaders().set("Content-Type", "text/plain; charset=utf-8");
      call.sendResponseHeaders(response.status(), 0);
      call.getResponseBody().write((response.text() + "\n").getBytes(StandardCharsets.UTF_8));
    }
  }

  public static void main(String[] args) throws Exception {
    var source = new PGSimpleDataSource();
    source.setURL("jdbc:" + System.getenv("DATABASE"));
    Database database = Database.of(source);
    Saga<Order> checkout = checkout(database);
    Worker.of(hf, checkout).start();

    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 8080), 0);
    server.createContext(
        "/orders/",
        call -> serve(call, Order.class, (gid, body) -> place(source, checkout, gid, body)));
    server.createContext(
        "/returns/", call -> serve(call, Return.class, (gid, body) -> takeBack(source, gid, body)));
    server.setExecutor(Executors.newCachedThreadPool());
    server.start();
  }
}
