package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.LockModeType;
import jakarta.persistence.PersistenceException;
import java.math.BigDecimal;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import org.hibernate.LazyInitializationException;
import org.junit.jupiter.api.Test;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.UnexpectedRollbackException;

class JpaTest extends ShopTestBase {
  private int entries() {
    return count(shop.stock, "Entry", "name", id);
  }

  @Test
  void twoPersistenceUnitsCommitAsOne() throws Exception {
    Work work =
        () -> {
          debit();
          stockEntities.persist(new Entry(id));
          stockEntities.flush();
        };
    rolledBack(work);
    assertEquals(0, entries());
    in.required(work);
    assertEquals(1, entries());
    assertBooks(70, 10);
  }

  @Test
  void jpaAndJdbcShareAConnection() {
    rolledBack(
        () -> {
          debit();
          accounts.flush();
          assertEquals(
              70,
              ledger.queryForObject("SELECT balance FROM account WHERE id = ?", Integer.class, id));
        });
  }

  @Test
  void aRepositoryWorksWithoutAnOuterTransaction() {
    accounts.save(new Account(id + "-new", 5));
    assertTrue(accounts.existsById(id + "-new"));
  }

  @Test
  void aFailedFlushIsTranslatedAndRollsBothBack() {
    Work overdraw =
        () -> {
          listen();
          take();
          account().debit(BigDecimal.valueOf(101));
        };
    assertThrows(DataIntegrityViolationException.class, () -> in.required(overdraw));
    assertHeardRollback();
    assertBooks(100, 10);
  }

  @Test
  void aCaughtFailureOfAFlushCommitsNothing() {
    Work work =
        () -> {
          debit();
          stockEntities.persist(new Entry("x".repeat(300)));
          assertThrows(PersistenceException.class, stockEntities::flush);
        };
    assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
    assertBooks(100, 10);
  }

  @Test
  void aStaleVersionRollsBothBack() {
    assertThrows(
        OptimisticLockingFailureException.class,
        () ->
            in.required(
                () -> {
                  buy();
                  in.requiresNew(this::debit);
                }));
    assertBooks(70, 10);
  }

  @Test
  void anOptimisticLockIsCheckedBeforeThePrepare() {
    Work work =
        () -> {
          ledgerEntities.find(Account.class, id, LockModeType.OPTIMISTIC);
          take();
          in.requiresNew(this::debit);
        };
    assertThrows(OptimisticLockingFailureException.class, () -> in.required(work));
    assertBooks(70, 10);
  }

  @Test
  void listenersWriteToBothUnitsAndDeliverDuringTheFlush() throws Exception {
    var gid = new AtomicReference<String>();
    var rounds = new AtomicInteger();
    // Each listener writes to the unit that has just been flushed, several times over.
    EntityHooks.postUpdate = account -> stockEntities.persist(new Entry(id));
    EntityHooks.postPersist =
        entity -> {
          if (entity instanceof Entry) {
            ledgerEntities.persist(new Account(id + "-" + rounds.incrementAndGet(), 0));
          } else if (rounds.get() < 5) {
            stockEntities.persist(new Entry(id));
          } else {
            take();
            deliver("audit");
            gid.set(transactions.current().gid());
          }
        };
    in.required(this::debit);
    assertEquals(5, entries());
    assertEquals(1, count(shop.ledger, "account", "id", id + "-5"));
    shop.node.settle(gid.get());
    assertEquals(1, routes.messages.size());
    assertBooks(70, 9);
  }

  @Test
  void aListenerRunsOnceForEachChangeAndItsLateChangesAreNotFlushed() throws Exception {
    accounts.save(new Account(id + "-fees", 5));
    in.required(
        () -> {
          Account fees = accounts.findById(id + "-fees").orElseThrow();
          EntityHooks.preUpdate = account -> heard.add(account == fees ? "fees" : "customer");
          EntityHooks.postUpdate =
              account -> {
                if (account != fees) {
                  fees.debit(BigDecimal.ONE);
                }
              };
          debit();
        });
    assertEquals(List.of("customer"), heard);
  }

  @Test
  void listenersOfTwoUnitsThatNeverStopAreRefused() {
    EntityHooks.postUpdate = account -> stockEntities.persist(new Entry(id));
    EntityHooks.postPersist = entry -> ledgerEntities.find(Account.class, id).debit(BigDecimal.ONE);
    assertThrows(InvalidDataAccessApiUsageException.class, () -> in.required(this::buy));
    assertBooks(100, 10);
  }

  @Test
  void aTransactionExceptionInAListenerIsAKnownRollback() {
    EntityHooks.preUpdate =
        account -> {
          throw new TransactionTimedOutException("in a listener");
        };
    assertThrows(
        UnexpectedRollbackException.class,
        () ->
            in.required(
                () -> {
                  listen();
                  buy();
                }));
    assertHeardRollback();
    assertBooks(100, 10);
  }

  @Test
  void lazyLoadingWorksUntilTheLastCallback() throws Exception {
    in.required(() -> account().tags().add("gold"));
    in.required(
        () -> {
          Account account = account();
          beans.publishEvent(new Listeners.AfterCommit(() -> heard.addAll(account.tags())));
        });
    assertEquals(List.of("gold"), heard);
    assertThrows(LazyInitializationException.class, () -> account().tags().size());
  }

  @Test
  void openInViewSavesAnEntityFromBeforeTheTransaction() {
    routes.work =
        () -> {
          Account account = account();
          in.required(
              () -> {
                account.debit(BigDecimal.TEN);
                take();
              });
          assertTrue(account.tags().isEmpty());
          in.required(() -> account.debit(BigDecimal.TEN));
        };
    post("/work");
    assertBooks(80, 9);
  }

  @Test
  void openInViewKeepsNothingOfARollback() {
    routes.work =
        () -> {
          account();
          rolledBack(
              () -> {
                buy();
                accounts.flush();
                debit();
              });
          in.required(this::take);
        };
    post("/work");
    assertBooks(100, 9);
  }

  @Test
  void openInViewRollsBackAfterAStreamWasLeftOpen() {
    routes.work =
        () -> {
          ledgerEntities.createQuery("FROM Account", Account.class).getResultStream().findFirst();
          rolledBack(
              () -> {
                debit();
                accounts.flush();
              });
        };
    post("/work");
    assertBooks(100, 10);
  }

  @Test
  void theTimeoutEndsAFlushThatWaitsForARow() throws Exception {
    in.required(
        () -> {
          debitBySql();
          // On a slow machine, the time is over before the flush.
          assertThrows(
              RuntimeException.class,
              () ->
                  Trial.run(
                      transactions,
                      options -> {
                        options.setPropagationBehavior(PROPAGATION_REQUIRES_NEW);
                        options.setTimeout(1);
                      },
                      this::debit));
        });
    assertBooks(70, 10);
  }

  @Test
  void schemaToolsKeepHandfastsTables() {
    // Flyway has run on the ledger, and Hibernate has dropped and made its tables in the stock.
    assertEquals(1, count(shop.ledger, "flyway_schema_history", "version", "1"));
    for (TestDatabase database : List.of(shop.ledger, shop.stock)) {
      database.observer().execute("SELECT count(*) FROM handfast_marker");
    }
    shop.ledger.observer().execute("SELECT count(*) FROM handfast_barrier");
  }
}
