package dev.handfast.spring.office;

import dev.handfast.saga.Saga;
import dev.handfast.service.Database;
import dev.handfast.spring.office.Office.Booking;
import java.sql.Connection;
import javax.sql.DataSource;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;

/** The application of the manual's page on tests. One bean starts a saga and serves its step. */
@SpringBootConfiguration(proxyBeanMethods = false)
@EnableAutoConfiguration
@Import(Office.class)
class OfficeApplication {
  @Bean
  Saga<Booking> booking(DataSource source, Office office) {
    Saga<Booking> saga = Saga.of("booking", 1, Booking.class);
    saga.transaction("issue", Database.of(source), (db, call) -> office.issue(call.input().seat()))
        .isolation(Connection.TRANSACTION_SERIALIZABLE);
    return saga;
  }
}
