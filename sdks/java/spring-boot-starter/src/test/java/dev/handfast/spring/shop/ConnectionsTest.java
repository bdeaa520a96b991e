package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Message;
import dev.handfast.Request;
import dev.handfast.spring.shop.Methods.Work;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.UnexpectedRollbackException;

/** Inside a transaction, a write belongs to it or raises. */
class ConnectionsTest extends ShopTestBase {
  private void assertEndsNothing(Work ending) {
    Work work =
        () -> {
          debitBySql();
          take();
          assertThrows(Exception.class, ending::run);
          // These may raise or not, but must not stay.
          for (Runnable write : List.<Runnable>of(this::debitBySql, this::take)) {
            try {
              write.run();
            } catch (DataAccessException refused) {
              heard.add("refused");
            }
          }
        };
    assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
    assertBooks(100, 10);
  }

  @Test
  void theApplicationCannotEndTheTransaction() {
    for (JdbcTemplate database : List.of(ledger, stock)) {
      DataSource source = database.getDataSource();
      assertEndsNothing(() -> source.getConnection().commit());
      assertEndsNothing(() -> source.getConnection().rollback());
      assertEndsNothing(() -> source.getConnection().setAutoCommit(true));
      assertEndsNothing(() -> database.execute("COMMIT"));
    }
    assertEndsNothing(() -> stock.execute("CREATE TABLE other (n int)"));
  }

  @Test
  void hibernatesTransactionCannotCommitIt() {
    rolledBack(
        () -> {
          buy();
          ledgerSession().getTransaction().commit();
        });
    assertBooks(100, 10);
  }

  @Test
  void aClosedConnectionStaysInTheTransactionAndEndsWithIt() throws Exception {
    var kept = new AtomicReference<Connection>();
    rolledBack(
        () -> {
          source("stockDataSource").getConnection().close();
          take();
        });
    in.required(() -> kept.set(source("dataSource").getConnection()));
    assertThrows(
        SQLException.class, () -> kept.get().createStatement().execute("DELETE FROM account"));
    assertBooks(100, 10);
  }

  @Test
  void aCaughtErrorOfPostgresCommitsNothing() {
    Work work =
        () -> {
          take();
          listen();
          assertThrows(DataAccessException.class, () -> ledger.execute("SELECT 1 / 0"));
        };
    assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
    assertHeardRollback();
    assertBooks(100, 10);
  }

  @Test
  void aDeliveryIsDroppedWithItsSavepoint() throws Exception {
    var gid = new AtomicReference<String>();
    in.required(
        () -> {
          Connection connection = source("dataSource").getConnection();
          gid.set(transactions.current().gid());
          Savepoint savepoint = connection.setSavepoint();
          debitBySql();
          deliver("dropped");
          connection.rollback(savepoint);
          take();
          deliver("kept");
        });
    shop.node.settle(gid.get());
    assertEquals(1, routes.messages.size());
    assertTrue(routes.messages.get(0).contains("kept"));
    assertBooks(100, 9);
  }

  @Test
  void aCaughtRefusalOfADeliveryAborts() {
    Work work =
        () -> {
          buy();
          assertThrows(
              RuntimeException.class,
              () -> transactions.current().deliver("a", "nobody", Message.of("Note")));
        };
    assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
    assertBooks(100, 10);
  }

  @Test
  void anInterruptedThreadStillAborts() {
    var gid = new AtomicReference<String>();
    rolledBack(
        () -> {
          debitBySql();
          take();
          gid.set(transactions.current().gid());
          Thread.currentThread().interrupt();
        });
    assertTrue(Thread.interrupted());
    assertThrows(AbortedException.class, () -> hf.await(gid.get(), Duration.ofSeconds(5)));
    assertBooks(100, 10);
  }

  @Test
  void aBlockCannotJoinSpringsDataSourceASecondTime() {
    assertThrows(
        AbortedException.class,
        () ->
            hf.transaction(
                Request.create(),
                tx -> {
                  buy();
                  tx.join("ledger", source("dataSource"));
                }));
    assertBooks(100, 10);
  }

  @Test
  void aDeadlockAcrossDatabasesInTheFlushIsTransient() throws Exception {
    var hasItem = new CountDownLatch(1);
    var younger = new AtomicReference<CompletableFuture<Void>>();
    in.required(
        () -> {
          debitBySql();
          // The node counts the age from here, and aborts the younger transaction.
          transactions.current();
          younger.set(
              in.async(
                  () -> {
                    take();
                    transactions.current();
                    hasItem.countDown();
                    debit();
                  }));
          hasItem.await();
          take();
        });
    var failure = assertThrows(ExecutionException.class, younger.get()::get);
    assertInstanceOf(ConcurrencyFailureException.class, failure.getCause());
    assertBooks(70, 9);
  }

  @Test
  void aSerializationFailureAtThePrepareIsTransient() throws Exception {
    String other = id + "-other";
    shop.ledger.observer().update("INSERT INTO account VALUES (?, 100)", other);
    String sum = "SELECT sum(balance) FROM account WHERE id IN (?, ?)";
    Work writeSkew =
        () -> {
          ledger.queryForObject(sum, Integer.class, id, other);
          debitBySql();
          take();
          in.notSupported(
              () ->
                  in.serializable(
                      () -> {
                        ledger.queryForObject(sum, Integer.class, id, other);
                        ledger.update("UPDATE account SET balance = 0 WHERE id = ?", other);
                      }));
        };
    var failure = assertThrows(ConcurrencyFailureException.class, () -> in.serializable(writeSkew));
    assertTrue(assertInstanceOf(AbortedException.class, failure.getCause()).retryable());
    assertBooks(100, 10);

    var tries = new AtomicInteger();
    hf.retry(
        Request.of(id),
        3,
        tx -> in.serializable(tries.incrementAndGet() == 1 ? writeSkew : this::buy));
    assertEquals(2, tries.get());
    assertBooks(70, 9);
  }
}
