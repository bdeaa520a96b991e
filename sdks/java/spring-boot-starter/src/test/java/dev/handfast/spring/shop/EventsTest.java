package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Expect;
import dev.handfast.NewEvent;
import dev.handfast.event.EventFilter;
import dev.handfast.event.EventStore;
import dev.handfast.event.ReadModel;
import dev.handfast.event.StoredEvent;
import dev.handfast.service.Database;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.UnexpectedRollbackException;

/** Events in Spring's transactions, and Spring's repositories in the handlers of events. */
class EventsTest extends ShopTestBase {
  private final EventStore events = beans.getBean(EventStore.class);
  private final Order order = new Order(id, id, BigDecimal.valueOf(30), "{{pay}}");

  private List<String> types() {
    List<String> types = new ArrayList<>();
    events.readStream(id).forEach(event -> types.add(event.type()));
    return types;
  }

  private void pay() {
    debit();
    NewEvent paid = NewEvent.of(id, "OrderPaid").data(order);
    transactions.current().add(Branch.events("record", paid).expect(Expect.NONE));
  }

  @Test
  void anEventCommitsWithItsMethodAndAConflictRollsTheMethodBack() throws Exception {
    rolledBack(this::pay);
    in.required(this::pay);
    var conflict = assertThrows(UnexpectedRollbackException.class, () -> in.required(this::pay));
    var aborted = assertInstanceOf(AbortedException.class, conflict.getCause());
    assertEquals("events_conflict", aborted.code());
    assertEquals(List.of("OrderPaid"), types());
    assertEquals(order, events.readStream(id).iterator().next().data(Order.class));
    assertBooks(70, 10);
  }

  @Test
  void theStarterRunsAParticipantWhoseEntitiesCommitWithTheBarrier() {
    long placed = events.append(NewEvent.of(id, "OrderPlaced").data(order)).position();
    StoredEvent next = events.follow(EventFilter.all().stream(id), placed).iterator().next();
    assertEquals("OrderBilled", next.type());
    assertBooks(70, 10);
  }

  @Test
  void aReadModelRollsSpringsWorkBackWithItsPosition() throws Exception {
    events.append(NewEvent.of(id, "Debited"));
    ReadModel model =
        ReadModel.of(
            hf,
            "m" + id.replace("-", ""),
            EventFilter.all().stream(id),
            Database.of(source("dataSource")),
            (connection, event) -> {
              debitBySql();
              in.required(this::debit);
              heard.add("applied");
              if (heard.size() == 1) {
                throw new Failure();
              }
            });
    assertThrows(Failure.class, model::catchUp);
    assertBooks(100, 10);
    model.catchUp();
    model.catchUp();
    assertBooks(40, 10);
  }
}
