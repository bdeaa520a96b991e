package booking;

import dev.handfast.Handfast;
import dev.handfast.event.EventFilter;
import dev.handfast.event.ReadModel;
import dev.handfast.service.Database;
import java.util.UUID;
import javax.sql.DataSource;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Profile;

/** The read model, which the worker keeps. */
@Profile("worker")
@Configuration(proxyBeanMethods = false)
class FreeSeats {
  record TicketIssued(UUID booking, String seat, String customer) {}

  @Bean
  ReadModel freeSeatsModel(Handfast hf, DataSource source, Tickets tickets) {
    return ReadModel.of(
        hf,
        "free_seats",
        EventFilter.all().types("TicketIssued"),
        Database.of(source),
        (sql, event) -> tickets.countAsSold(event.data(TicketIssued.class).seat()));
  }
}
