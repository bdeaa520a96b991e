package booking;

import booking.BookingSaga.Input;
import booking.BookingSaga.Payment;
import dev.handfast.WithCommit;
import dev.handfast.saga.Saga;
import java.util.HashMap;
import java.util.Map;
import java.util.UUID;
import org.springframework.context.annotation.Profile;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

/** The ticket office's HTTP API. */
@Profile("app")
@RestController
class Routes {
  private final JdbcClient db;
  private final WithCommit withCommit;
  private final Saga<Input> saga;

  record NewBooking(String customer, String seat, String card) {}

  record Booking(UUID id, String customer, String seat, String status, String reason) {}

  Routes(JdbcClient db, WithCommit withCommit, Saga<Input> saga) {
    this.db = db;
    this.withCommit = withCommit;
    this.saga = saga;
  }

  /** Saves the booking and starts its saga, in one commit. */
  @PostMapping("/bookings")
  @ResponseStatus(HttpStatus.ACCEPTED)
  @Transactional
  Map<String, UUID> book(@RequestHeader("Idempotency-Key") UUID id, @RequestBody NewBooking body) {
    Input input =
        new Input(
            id,
            checked("customer", body.customer()),
            checked("seat", body.seat()),
            checked("card", body.card()));
    if (db.sql("SELECT id FROM seats WHERE id = ?")
        .param(input.seat())
        .query()
        .listOfRows()
        .isEmpty()) {
      throw badRequest("`seat`: there is no such seat");
    }
    int inserted =
        db.sql(
                "INSERT INTO bookings (id, customer, seat) VALUES (?, ?, ?) ON CONFLICT (id) DO"
                    + " NOTHING")
            .params(id, input.customer(), input.seat())
            .update();
    if (inserted == 1) {
      saga.start(withCommit, "booking-" + id, input);
    }
    return Map.of("id", id);
  }

  @PostMapping("/bookings/{id}/cancel")
  @ResponseStatus(HttpStatus.ACCEPTED)
  @Transactional
  Map<String, UUID> cancel(@PathVariable UUID id) {
    String mark =
        """
        UPDATE bookings SET status = 'cancelling'
        WHERE id = ? AND status IN ('pending', 'cancelling')
        """;
    if (db.sql(mark).param(id).update() == 0) {
      throw new ResponseStatusException(HttpStatus.CONFLICT, "no open booking has this id");
    }
    withCommit.cancel("booking-" + id, "the customer has cancelled");
    return Map.of("id", id);
  }

  /** The provider's webhook. The node recognises a repeat by its charge. */
  @PostMapping("/bookings/{id}/payments")
  @ResponseStatus(HttpStatus.ACCEPTED)
  @Transactional
  Map<String, UUID> receivePayment(@PathVariable UUID id, @RequestBody Payment payment) {
    checked("charge", payment.charge());
    if (db.sql("SELECT id FROM bookings WHERE id = ?").param(id).query().listOfRows().isEmpty()) {
      throw new ResponseStatusException(HttpStatus.NOT_FOUND, "there is no such booking");
    }
    withCommit.signal("booking-" + id, "payment", payment);
    return Map.of("id", id);
  }

  @GetMapping("/bookings/{id}")
  ResponseEntity<Booking> booking(@PathVariable UUID id) {
    return ResponseEntity.of(
        db.sql("SELECT * FROM bookings WHERE id = ?").param(id).query(Booking.class).optional());
  }

  @GetMapping("/free-seats")
  Map<String, Integer> freeSeats() {
    Map<String, Integer> free = new HashMap<>();
    db.sql("SELECT section, free FROM free_seats")
        .query(
            row -> {
              free.put(row.getString("section"), row.getInt("free"));
            });
    return free;
  }

  private static String checked(String field, String text) {
    if (text == null || !text.matches("[^\\x00-\\x1f\\p{Cs}]{1,64}")) {
      throw badRequest("`" + field + "` must be 1 to 64 characters, without control characters");
    }
    return text;
  }

  private static ResponseStatusException badRequest(String detail) {
    return new ResponseStatusException(HttpStatus.BAD_REQUEST, detail);
  }
}
