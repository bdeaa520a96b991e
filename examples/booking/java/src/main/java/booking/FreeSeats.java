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
import org.springframework.jdbc.core.simple.JdbcClient;

/** The read model, which the worker keeps. */
@Profile("worker")
@Configuration(proxyBeanMethods = false)
class FreeSeats {
  private static final String COUNT_TICKET =
      "UPDATE free_seats SET free = free - 1 WHERE section = (SELECT section FROM seats WHERE id ="
          + " ?)";

  record TicketIssued(UUID booking, String seat, String customer) {}

  @Bean
  ReadModel freeSeatsModel(Handfast hf, DataSource source, JdbcClient db) {
    return ReadModel.of(
        hf,
        "free_seats",
        EventFilter.all().types("TicketIssued"),
        Database.of(source),
        (sql, event) -> db.sql(COUNT_TICKET).param(event.data(TicketIssued.class).seat()).update());
  }
}
