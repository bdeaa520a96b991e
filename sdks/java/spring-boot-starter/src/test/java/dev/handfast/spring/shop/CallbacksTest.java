package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Request;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.spring.UnknownTransactionOutcomeException;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import java.time.Duration;
import java.util.List;
import org.hibernate.SessionEventListener;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

class CallbacksTest extends ShopTestBase {
  private static void afterCommit(Runnable callback) {
    TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            callback.run();
          }
        });
  }

  @Test
  void callbacksHearOfACommitWhenItIsVisible() throws Exception {
    in.required(
        () -> {
          buy();
          listen();
          afterCommit(
              () ->
                  assertEquals(
                      9,
                      stock.queryForObject("SELECT n FROM item WHERE id = ?", Integer.class, id)));
        });
    assertHeardCommit();
  }

  @Test
  void callbacksHearOfARollback() {
    rolledBack(
        () -> {
          buy();
          listen();
        });
    assertHeardRollback();
  }

  @Test
  void whatRunsBeforeTheCommitBelongsToIt() throws Exception {
    assertThrows(
        Failure.class,
        () ->
            in.required(() -> beans.publishEvent(new Listeners.BeforeCommit(thenFail(this::buy)))));
    assertBooks(100, 10);
    in.required(() -> beans.publishEvent(new Listeners.BeforeCommit(this::buy)));
    assertBooks(70, 9);
  }

  @Test
  void aTransactionExceptionBeforeTheCommitLeavesNothingOpen() {
    Work work =
        () -> {
          debitBySql();
          take();
          beans.publishEvent(new Listeners.BeforeCommit(() -> in.never(() -> {})));
        };
    assertThrows(IllegalTransactionStateException.class, () -> in.required(work));
    assertBooks(100, 10);
  }

  @Test
  void aMethodAfterTheEndGetsANewTransaction() throws Exception {
    in.required(
        () -> {
          buy();
          beans.publishEvent(new Listeners.AfterCommit(() -> in.required(this::buy)));
        });
    assertBooks(40, 8);
    rolledBack(
        () -> {
          buy();
          beans.publishEvent(new Listeners.AfterRollback(() -> in.requiresNew(this::buy)));
        });
    assertBooks(10, 7);
  }

  @Test
  void persistAfterTheCommitRaises() {
    Work work =
        () -> {
          buy();
          afterCommit(() -> stockEntities.persist(new Entry(id)));
        };
    assertThrows(RuntimeException.class, () -> in.required(work));
    assertEquals(0, count(shop.stock, "Entry", "name", id));
    assertBooks(70, 9);
  }

  @Test
  void aFailedListenerStopsNeitherTheNextNorTheCommit() throws Exception {
    in.required(
        () -> {
          buy();
          beans.publishEvent(new Listeners.AfterCommit(thenFail(() -> {})));
          listen();
        });
    assertHeardCommit();
    assertBooks(70, 9);
  }

  @Test
  void aBlockThatHasCommittedReturnsDespiteACallback() {
    hf.transaction(
        Request.create(),
        tx -> {
          buy();
          afterCommit(
              () -> {
                throw new Failure();
              });
        });
    assertBooks(70, 9);
  }

  /** The node commits, but the response is lost, and the thread is told to stop asking. */
  private void buyAndLoseTheResponse() {
    buy();
    listen();
    beans.publishEvent(new Listeners.AfterCompletion(() -> heard.add("completion event")));
    ledgerSession().addEventListeners(new HibernateListener(heard));
    shop.proxy.afterLostCommit = Thread.currentThread()::interrupt;
  }

  private record HibernateListener(List<String> heard) implements SessionEventListener {
    @Override
    public void transactionCompletion(boolean successful) {
      heard.add("Hibernate: " + successful);
    }
  }

  @Test
  void anUnknownOutcomeIsNeitherCommitNorRollback() throws Exception {
    var unknown =
        assertThrows(
            UnknownTransactionOutcomeException.class,
            () -> in.required(this::buyAndLoseTheResponse));
    assertTrue(Thread.interrupted());
    shop.proxy.afterLostCommit = null;
    assertEquals(List.of("unknown", "completion event"), heard);
    hf.await(unknown.gid(), Duration.ofSeconds(30));
    // The outcome is known before the databases have applied it. This waits for their rows.
    assertBooks(70, 9);
    in.required(this::buy);
    assertBooks(40, 8);
  }

  @Test
  void aBlockReportsItWithTheClientsException() {
    assertThrows(
        UnknownOutcomeException.class,
        () -> hf.transaction(Request.of(id), tx -> buyAndLoseTheResponse()));
    assertTrue(Thread.interrupted());
    assertEquals(List.of("unknown", "completion event"), heard);
    assertBooks(70, 9);
  }

  @Test
  void aRequestCanGoOnAfterAnUnknownOutcome() {
    routes.work =
        () -> {
          assertThrows(
              UnknownTransactionOutcomeException.class,
              () -> in.required(this::buyAndLoseTheResponse));
          Thread.interrupted();
          shop.proxy.afterLostCommit = null;
          assertTrue(
              shop.proxy.paths.stream().filter(path -> path.endsWith(":commit")).count() > 1);
          in.required(this::buy);
        };
    post("/work");
    assertBooks(40, 8);
  }

  @Test
  void aLocalCommitWithoutAResponseIsUnknownToo() {
    shop.notes
        .observer()
        .execute(
            """
            CREATE TABLE last_word (n int);
            CREATE FUNCTION hang_up() RETURNS trigger LANGUAGE plpgsql
              AS 'BEGIN
              PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(9); RETURN NULL; END';
            CREATE CONSTRAINT TRIGGER hang_up AFTER INSERT ON last_word
              INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION hang_up()\
            """);
    Work work =
        () -> {
          listen();
          notes.update("INSERT INTO last_word VALUES (1)");
        };
    assertNull(
        assertThrows(UnknownTransactionOutcomeException.class, () -> in.required(work)).gid());
    assertEquals(List.of("unknown"), heard);
  }
}
