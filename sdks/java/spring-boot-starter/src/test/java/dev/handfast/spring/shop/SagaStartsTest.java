package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.ProblemException;
import dev.handfast.SagaRun;
import dev.handfast.saga.Saga;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.logging.Level;
import java.util.logging.Logger;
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
  void theClientsOwnStartWarnsOnceAndOnlyBeforeTheCommit() throws Exception {
    Runnable start = () -> assertThrows(ProblemException.class, () -> hf.startSaga(SagaRun.of(id)));
    Logger log = Logger.getLogger("dev.handfast");
    Level level = log.getLevel();
    log.setLevel(Level.WARNING);
    log.setFilter(
        entry -> {
          if (entry.getMessage().contains(id)) {
            heard.add(entry.getMessage());
          }
          return false;
        });
    try {
      in.required(
          () -> {
            buy();
            beans.publishEvent(new Listeners.AfterCommit(start::run));
          });
      in.readOnly(start::run);
      assertEquals(0, heard.size());
      in.required(start::run);
      in.required(start::run);
    } finally {
      log.setFilter(null);
      log.setLevel(level);
    }
    assertEquals(1, heard.size());
    assertTrue(heard.get(0).contains("transactions.current().startSaga"), heard.get(0));
  }
}
