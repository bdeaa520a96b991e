package shop.app;

import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.ProblemException;
import dev.handfast.Template;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.service.Database;
import dev.handfast.service.Service;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Bean;
import org.springframework.stereotype.Component;

/** A reservation holds books until the customer confirms the order. */
@Component
class Reservations {
  private final Handfast hf;

  /** New runs get the first version. The others are kept for the runs that are still open. */
  private final List<Saga<NewOrder>> versions;

  Reservations(
      Handfast hf,
      Orders shop,
      @Qualifier("stockDatabase") DataSource stock,
      @Qualifier("ordersDatabase") DataSource orders,
      @Value("${SHOP_VERSIONS_FILE}") String file)
      throws IOException {
    this.hf = hf;
    this.versions =
        Stream.of(Files.readString(Path.of(file)).strip().split(","))
            .map(
                text ->
                    declare(Integer.parseInt(text), shop, Database.of(stock), Database.of(orders)))
            .toList();
  }

  /** Version 1 charges the card after the confirmation, and version 2 before it. */
  private static Saga<NewOrder> declare(int version, Orders shop, Database stock, Database orders) {
    var saga = Saga.of("reservation", version, "shop", NewOrder.class).deadline(Duration.ofDays(2));
    saga.onExhausted(OnExhausted.PAUSE);
    var hold =
        saga.transaction("hold", Integer.class, stock, (db, call) -> shop.take(call.input()))
            .undo((db, call, total) -> shop.putBack(call.input()));

    Branch confirmed = Branch.waiting("confirmed").signal("confirmed").within(Duration.ofDays(1));
    Branch pay = Orders.payment(Template.of("{{input.card}}"), Template.of("{{hold}}"));
    (version == 1 ? List.of(confirmed, pay) : List.of(pay, confirmed)).forEach(saga::add);

    saga.afterCommit("record", orders, (db, call) -> shop.record(call.input(), call.output(hold)))
        .needs(hold);
    return saga.add(Orders.receipt(Template.of("{{input.id}}")));
  }

  @Bean
  SagaHandler sagas(Service service) {
    return SagaHandler.of(service, versions);
  }

  void reserve(NewOrder order) {
    versions.get(0).start(hf, NewOrder.gidOf(order.id()), order);
  }

  void confirm(String id) {
    try {
      hf.signal(NewOrder.gidOf(id), "confirmed", null);
    } catch (ProblemException e) {
      // If it is too late, the outcome says more.
      if (!e.code().equals("too_late")) {
        throw e;
      }
    }
    hf.await(NewOrder.gidOf(id), Duration.ofSeconds(5));
  }
}
