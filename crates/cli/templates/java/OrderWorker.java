import dev.handfast.Handfast;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaCall;
import dev.handfast.saga.Worker;
import dev.handfast.service.Refused;
import java.io.IOException;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/** The order as a saga of functions, and the worker that runs them. It needs the SDK and a node. */
public class OrderWorker {
  public record Order(String card, long amount, String item, String address) {}

  public static void main(String[] args) {
    Saga<Order> purchase = Saga.of("purchase", 1, Order.class).deadline(Duration.ofDays(1));
    purchase.external("charge", OrderWorker::charge).undo(call -> revert(call, "refunded"));
    purchase.external("reserve", OrderWorker::reserve).undo(call -> revert(call, "released"));
    purchase.external("book", OrderWorker::book).undo(call -> revert(call, "cancelled"));
    String server = System.getenv().getOrDefault("HANDFAST_SERVER", "http://127.0.0.1:7400");
    Worker.of(Handfast.builder(server).build(), purchase).run();
  }

  static void charge(SagaCall<Order> call) {
    if (call.input().card().equals("declined")) {
      throw new Refused("the card is declined");
    }
    perform(call, "charged");
  }

  static void reserve(SagaCall<Order> call) throws IOException {
    if (call.input().item().equals("piano")) {
      throw new IOException("the warehouse does not respond");
    }
    perform(call, "reserved");
  }

  static void book(SagaCall<Order> call) throws InterruptedException {
    if (call.input().address().equals("Atlantis")) {
      throw new Refused("no courier goes there");
    }
    if (call.input().address().equals("Slowtown")) {
      Thread.sleep(3000);
    }
    perform(call, "booked");
  }

  // These stand in for providers that take an idempotency key. Real ones keep the keys on disk.
  static final Map<String, Boolean> inEffect = new HashMap<>();

  static synchronized void perform(SagaCall<Order> call, String result) {
    if (!inEffect.containsKey(call.key())) { // A repeated or late action changes nothing.
      inEffect.put(call.key(), true);
      System.out.println(call.gid() + " " + result);
    }
  }

  static synchronized void revert(SagaCall<Order> call, String result) {
    if (inEffect.getOrDefault(call.key(), false)) {
      System.out.println(call.gid() + " " + result);
    }
    inEffect.put(call.key(), false);
  }
}
