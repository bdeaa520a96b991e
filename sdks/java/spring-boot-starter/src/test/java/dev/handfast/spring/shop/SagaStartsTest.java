package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.ProblemException;
import dev.handfast.SagaRun;
import dev.handfast.saga.Saga;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

/** A saga that starts with the commit of a method. */
class SagaStartsTest extends ShopTestBase {
  private final Saga<Order> signUp = new ShopApplication().signUp(source("dataSource"), accounts);
  private volatile String parent;

  private void start(String suffix) {
    parent = transactions.current().gid();
    signUp.start(
        transactions.current(),
        id + suffix,
        new Order(id + suffix, "", BigDecimal.ONE, "{{input.x}}"));
  }

  private void assertRan(String suffix) {
    assertEquals("committed", shop.node.settle(parent));
    assertEquals("committed", shop.node.settle(id + suffix));
    assertEquals(1, count(shop.ledger, "account", "id", id + suffix));
  }

  private void assertNoRun(String suffix) {
    shop.node.settle(parent);
    assertEquals(
        404,
        assertThrows(ProblemException.class, () -> hf.await(id + suffix, Duration.ofMinutes(1)))
            .status());
  }

  @Test
  void aRollbackStartsNothing() {
    rolledBack(
        () -> {
          debit();
          start("a");
        });
    assertNoRun("a");
    assertBooks(100, 10);
  }

  @Test
  void aCommitStartsAllButThatOfANestedRollback() throws Exception {
    in.required(
        () -> {
          debitBySql();
          assertThrows(Failure.class, () -> in.nested(thenFail(() -> start("a"))));
          start("b");
        });
    assertRan("b");
    assertNoRun("a");
    assertBooks(70, 10);
  }

  @Test
  void theClientsOwnStartIsRefusedOnlyBeforeTheCommit() throws Exception {
    // The node has no such saga, so its refusal shows that the start was sent.
    Runnable sent = () -> assertThrows(ProblemException.class, () -> hf.startSaga(SagaRun.of(id)));
    in.required(
        () -> {
          buy();
          var refusal =
              assertThrows(IllegalStateException.class, () -> hf.startSaga(SagaRun.of(id)));
          assertTrue(refusal.getMessage().contains("transactions.current().startSaga"));
          hf.outsideTransaction(sent::run);
          beans.publishEvent(new Listeners.AfterCommit(() -> heard.add(describe(sent))));
        });
    in.readOnly(sent::run);
    assertEquals(List.of("sent"), heard);
  }

  private static String describe(Runnable start) {
    start.run();
    return "sent";
  }

  @Test
  void workOutsideTheTransactionStaysAfterItsRollback() {
    rolledBack(
        () -> {
          take();
          hf.outsideTransaction(this::debitBySql);
        });
    assertBooks(70, 10);
  }
}
