package dev.handfast.spring.office;

import dev.handfast.Message;
import dev.handfast.WithCommit;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceContext;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;

class Office {
  record Booking(String seat) {}

  @Autowired ObjectProvider<Saga<Booking>> booking; // not Saga<Booking>, which needs this bean
  @Autowired WithCommit withCommit;
  @PersistenceContext EntityManager entities;

  @Transactional
  public Run book(String seat) {
    return booking.getObject().start(withCommit, "booking-" + seat, new Booking(seat));
  }

  @Transactional(isolation = Isolation.SERIALIZABLE)
  public void issue(String seat) {
    entities.persist(new Ticket(seat));
    withCommit.deliver("events", Message.of("TicketIssued").to("seat-" + seat));
  }
}
