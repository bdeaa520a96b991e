package booking;

import dev.handfast.Branch;
import dev.handfast.Message;
import dev.handfast.ReleaseLocks;
import dev.handfast.Retry;
import dev.handfast.Template;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaCall;
import dev.handfast.service.Database;
import java.time.Duration;
import java.util.Map;
import java.util.UUID;
import javax.sql.DataSource;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** The saga of a booking. The application starts its runs, and the worker runs its functions. */
@Configuration(proxyBeanMethods = false)
class BookingSaga {
  record Input(UUID id, String customer, String seat, String card) {}

  @Bean
  Saga<Input> booking(DataSource source, Tickets tickets, CardProvider provider) {
    Database db = Database.of(source);
    Saga<Input> saga =
        Saga.of("booking", 1, Input.class)
            // One run at a time has the seat, so nobody pays for a seat that another customer gets.
            .locks(Template.of("seat/{{input.seat}}"))
            .releaseLocks(ReleaseLocks.BEFORE_DELIVERIES)
            .label("customer", Template.of("{{input.customer}}"))
            .deadline(Duration.ofDays(1));

    var quote =
        saga.transaction("quote", Integer.class, db, (sql, call) -> tickets.quote(call.input()))
            .with(step -> step.compensation("easy"));

    var charge =
        saga.external(
                "charge",
                String.class,
                call -> provider.charge(call.input().card(), call.output(quote), call.key()))
            .needs(quote)
            // By the key, because the charge's id is unknown if the provider's response was lost.
            .undo("refund", call -> provider.refund(call.key()));

    saga.transaction("issue", db, (sql, call) -> tickets.issue(call.input(), call.output(charge)))
        .needs(charge)
        .with(step -> step.retry(Retry.create().attempts(3)))
        .undo("revoke", (sql, call, nothing) -> tickets.revoke(call.input()));

    saga.add(Branch.delivery("record", "events").message(ticketIssued()));
    saga.afterCommit("confirm", db, (sql, call) -> tickets.confirm(call.input()));
    saga.afterAbort("reject", db, (sql, call) -> tickets.reject(call.input(), reasonOf(call)));
    return saga;
  }

  private static Message ticketIssued() {
    return Message.of("TicketIssued")
        .to(Template.of("booking-{{input.id}}"))
        .data(
            Map.of(
                "booking", Template.of("{{input.id}}"),
                "seat", Template.of("{{input.seat}}"),
                "customer", Template.of("{{input.customer}}")));
  }

  private static String reasonOf(SagaCall<Input> call) {
    return call.refusal(String.class).orElse(call.reason().code());
  }
}
