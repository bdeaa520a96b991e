package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.Request;
import dev.handfast.spring.shop.Methods.Work;
import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.UnexpectedRollbackException;

class OptionsTest extends ShopTestBase {
  private static final String ITEMS = "SELECT n FROM item WHERE id = ?";

  @Test
  void readOnlyNeedsNoNodeAndFlushesNothing() throws Exception {
    in.readOnly(
        () -> {
          debit();
          assertEquals(10, stock.queryForObject(ITEMS, Integer.class, id));
        });
    assertEquals(List.of(), shop.proxy.paths);
    assertBooks(100, 10);
  }

  @Test
  void readOnlyRefusesWritesAndLeavesThePoolWritable() throws Exception {
    assertThrows(DataAccessException.class, () -> in.readOnly(this::take));
    assertThrows(DataAccessException.class, () -> in.readOnly(this::debitBySql));
    assertThrows(IllegalTransactionStateException.class, () -> in.readOnly(() -> deliver("a")));
    in.readOnly(() -> stock.execute("SELECT 1"));
    in.required(this::buy);
    assertBooks(70, 9);
  }

  @Test
  void theTokenComesFromItsFile() throws Exception {
    in.required(this::buy);
    assertEquals("Bearer token-of-the-shop", shop.proxy.authorization);
  }

  private String ledgerIsolation() {
    return ledger.queryForObject("SHOW transaction_isolation", String.class);
  }

  private int stockIsolation() {
    return stock.execute((ConnectionCallback<Integer>) Connection::getTransactionIsolation);
  }

  @Test
  void theIsolationLevelReachesEachDatabaseAndIsRestored() throws Exception {
    in.serializable(
        () -> {
          assertEquals("serializable", ledgerIsolation());
          assertEquals(Connection.TRANSACTION_SERIALIZABLE, stockIsolation());
        });
    in.readOnlySerializable(() -> assertEquals("serializable", ledgerIsolation()));
    in.required(
        () -> {
          assertEquals("read committed", ledgerIsolation());
          assertEquals(Connection.TRANSACTION_REPEATABLE_READ, stockIsolation());
        });
  }

  @Test
  void inABlockTheIsolationLevelHoldsOrIsRefused() {
    hf.transaction(
        Request.create(),
        tx -> in.serializable(() -> assertEquals("serializable", ledgerIsolation())));
    var aborted =
        assertThrows(
            AbortedException.class,
            () ->
                hf.transaction(
                    Request.create(),
                    tx -> {
                      debitBySql();
                      in.serializable(this::take);
                    }));
    assertInstanceOf(IllegalTransactionStateException.class, aborted.getCause());
    assertBooks(100, 10);
  }

  @Test
  void theTimeoutIsTheNodesDeadline() {
    Work late =
        () -> {
          listen();
          debitBySql();
          take();
          String gid = transactions.current().gid();
          shop.node.advance(Duration.ofSeconds(30));
          assertThrows(AbortedException.class, () -> hf.await(gid, Duration.ofSeconds(5)));
        };
    assertThrows(TransactionTimedOutException.class, () -> in.halfAMinute(late));
    assertHeardRollback();
    assertBooks(100, 10);
  }

  @Test
  void theTimeoutEndsAStatementAndRefusesTheNext() {
    Work slow =
        () -> {
          // On a slow machine, the time is over before this statement.
          assertThrows(RuntimeException.class, () -> notes.execute("SELECT pg_sleep(1000)"));
          notes.execute("SELECT 1");
        };
    assertThrows(TransactionTimedOutException.class, () -> in.oneSecond(slow));
  }

  private void addNote() {
    notes.update("INSERT INTO note VALUES (?)", id);
  }

  @Test
  void aDataSourceThatIsNoResourceHasLocalTransactions() throws Exception {
    rolledBack(this::addNote);
    in.required(this::addNote);
    assertThrows(
        DuplicateKeyException.class,
        () ->
            in.required(
                () -> {
                  listen();
                  addNote();
                }));
    assertHeardRollback();
    assertEquals(1, count(shop.notes, "note", "id", id));
    assertEquals(List.of(), shop.proxy.paths);
  }

  @Test
  void itCannotMixWithAResourceEvenIfTheErrorIsCaught() {
    Work notesFirst =
        () -> {
          addNote();
          assertThrows(IllegalTransactionStateException.class, this::take);
        };
    Work notesLast =
        () -> {
          take();
          assertThrows(IllegalTransactionStateException.class, this::addNote);
        };
    assertThrows(UnexpectedRollbackException.class, () -> in.required(notesFirst));
    assertThrows(UnexpectedRollbackException.class, () -> in.required(notesLast));
    assertEquals(0, count(shop.notes, "note", "id", id));
    assertBooks(100, 10);
  }
}
