package dev.handfast.spring.office;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity
class Ticket {
  @Id String seat;

  Ticket() {}

  Ticket(String seat) {
    this.seat = seat;
  }
}
