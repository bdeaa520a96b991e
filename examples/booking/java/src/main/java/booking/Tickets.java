package booking;

import booking.BookingSaga.Input;
import dev.handfast.service.Refused;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Component;

/** The saga's work in the database. Each method runs in the transaction of its step. */
@Component
class Tickets {
  private final JdbcClient db;

  Tickets(JdbcClient db) {
    this.db = db;
  }

  int quote(Input input) {
    String free = "SELECT price FROM seats WHERE id = ? AND id NOT IN (SELECT seat FROM tickets)";
    return db.sql(free)
        .param(input.seat())
        .query(Integer.class)
        .optional()
        .orElseThrow(() -> new Refused("seat taken"));
  }

  void issue(Input input, String charge) {
    db.sql("INSERT INTO tickets (booking, seat, charge) VALUES (?, ?, ?)")
        .params(input.id(), input.seat(), charge)
        .update();
  }

  void revoke(Input input) {
    db.sql("DELETE FROM tickets WHERE booking = ?").param(input.id()).update();
  }

  void confirm(Input input) {
    db.sql("UPDATE bookings SET status = 'confirmed', reason = NULL WHERE id = ?")
        .param(input.id())
        .update();
  }

  void reject(Input input, String reason) {
    db.sql("UPDATE bookings SET status = 'rejected', reason = ? WHERE id = ?")
        .params(reason, input.id())
        .update();
  }
}
