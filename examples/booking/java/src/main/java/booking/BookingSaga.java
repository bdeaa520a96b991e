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

  /** The provider's report of a bank transfer. */
  record Payment(String charge) {}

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
            .with(step -> step.onlyIf("input.card != 'transfer'"))
            // By the key, because the charge's id is unknown if the provider's response was lost.
            .undo("refund", call -> provider.refund(call.key()));

    var paid =
        saga.addWait(transfer(), Payment.class)
            // It gets each transfer that buys no ticket: a late or second one, or that of an abort.
            .undo("refundTransfer", (call, payment) -> provider.refundTransfer(payment.charge()));

    saga.transaction(
            "issue",
            db,
            (sql, call) -> {
              var transfer = call.findOutput(paid).map(Payment::charge);
              tickets.issue(call.input(), transfer.orElseGet(() -> call.output(charge)));
            })
        .needs(charge, paid)
        .with(step -> step.retry(Retry.create().attempts(3)))
        .undo("revoke", (sql, call, nothing) -> tickets.revoke(call.input()));

    saga.add(Branch.delivery("record", "events").message(ticketIssued()));
    saga.afterCommit("confirm", db, (sql, call) -> tickets.confirm(call.input()));
    saga.afterAbort("reject", db, (sql, call) -> tickets.reject(call.input(), reasonOf(call)));
    return saga;
  }

  private static Branch transfer() {
    return Branch.waiting("paid")
        .onlyIf("input.card == 'transfer'")
        .signal("payment")
        .within(Duration.ofMinutes(15))
        .id("data.charge");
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
