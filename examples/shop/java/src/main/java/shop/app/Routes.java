package shop.app;

import dev.handfast.AbortedException;
import dev.handfast.Handfast;
import dev.handfast.HandfastException;
import dev.handfast.ProblemException;
import dev.handfast.Request;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.service.Refused;
import java.time.Duration;
import java.util.Map;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

@RestController
class Routes {
  private final Handfast hf;
  private final Orders orders;
  private final Reservations reservations;

  Routes(Handfast hf, Orders orders, Reservations reservations) {
    this.hf = hf;
    this.orders = orders;
    this.reservations = reservations;
  }

  @PostMapping("/orders")
  @ResponseStatus(HttpStatus.CREATED)
  Object order(@RequestBody NewOrder order) {
    // With the order's id as the gid, a repeated request places no second order.
    Request once = Request.of(NewOrder.gidOf(order.id())).deadline(Duration.ofSeconds(10));
    hf.transaction(once, tx -> orders.place(order));
    return Map.of("order", order.id());
  }

  @PostMapping("/reservations")
  @ResponseStatus(HttpStatus.ACCEPTED)
  Object reserve(@RequestBody NewOrder order) {
    reservations.reserve(order);
    return Map.of("order", order.id());
  }

  @PostMapping("/reservations/{id}/confirm")
  @ResponseStatus(HttpStatus.CREATED)
  Object confirm(@PathVariable String id) {
    reservations.confirm(id);
    return Map.of("order", id);
  }

  @ExceptionHandler
  ResponseEntity<?> notPlaced(AbortedException e) {
    Object detail = e.getCause() instanceof Refused refused ? refused.body() : e.getMessage();
    return respond(HttpStatus.CONFLICT, detail);
  }

  @ExceptionHandler
  ResponseEntity<?> notKnown(UnknownOutcomeException e) {
    return respond(HttpStatus.ACCEPTED, "not known yet: send the order again");
  }

  @ExceptionHandler
  ResponseEntity<?> notStarted(HandfastException e) {
    if (e instanceof ProblemException problem && problem.code().equals("no_such_transaction")) {
      return respond(HttpStatus.NOT_FOUND, "no such reservation");
    }
    if (e instanceof ProblemException problem && problem.code().equals("other_content")) {
      return respond(HttpStatus.valueOf(422), "another order has this id");
    }
    return respond(HttpStatus.SERVICE_UNAVAILABLE, "send the order again: " + e.getMessage());
  }

  private static ResponseEntity<?> respond(HttpStatus status, Object detail) {
    return ResponseEntity.status(status).body(Map.of("detail", detail));
  }
}
