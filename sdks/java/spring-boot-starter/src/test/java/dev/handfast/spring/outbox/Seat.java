package dev.handfast.spring.outbox;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity
class Seat {
  @Id String id;

  Seat() {}

  Seat(String id) {
    this.id = id;
  }
}
