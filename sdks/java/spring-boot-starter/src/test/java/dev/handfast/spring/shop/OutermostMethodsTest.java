package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Call;
import dev.handfast.Outbox;
import dev.handfast.Request;
import dev.handfast.service.Database;
import dev.handfast.spring.shop.Methods.Work;
import java.math.BigDecimal;
import java.sql.Connection;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.jdbc.core.StatementCallback;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.web.client.HttpServerErrorException;

/** In a called service, a block or a handler, the first transactional method keeps its options. */
class OutermostMethodsTest extends ShopTestBase {
  private void inService(Work work) throws Exception {
    routes.work = work;
    in.required(() -> post("/stock/work"));
  }

  private void inBlock(Work work) {
    hf.transaction(Request.create(), tx -> work.run());
  }

  /** An outbox gets its transaction as a handler or a saga's step does, and shows the exception. */
  private void inLocalScope(Work work) {
    new Outbox(hf, Database.of(source("dataSource")), "shop", Call.of("POST /ask"))
        .run(Request.create(), (connection, tx) -> work.run());
  }

  private void assertRefusedEverywhere(String reason, Work work) {
    assertThrows(HttpServerErrorException.class, () -> inService(work));
    assertRefusedInBlocks(reason, work);
  }

  private void assertRefusedInBlocks(String reason, Work work) {
    assertSays(reason, assertThrows(AbortedException.class, () -> inBlock(work)));
    assertSays(reason, assertThrows(AbortedException.class, () -> inLocalScope(work)));
    assertBooks(100, 10);
  }

  private int balance() {
    return ledger.queryForObject("SELECT balance FROM account WHERE id = ?", Integer.class, id);
  }

  @Test
  void aReadOnlyMethodCannotChangeAnEntityOfABlock() {
    assertRefusedInBlocks(
        "remove `readOnly`",
        () -> {
          in.readOnly(this::debit);
          in.required(() -> {});
        });
    assertRefusedInBlocks("remove `readOnly`", () -> in.readOnly(() -> account().tags().add("")));
  }

  @Test
  void aReadOnlyMethodCannotWrite() {
    assertRefusedEverywhere("remove `readOnly`", () -> in.readOnly(this::debitBySql));
    assertRefusedEverywhere(
        "remove `readOnly`",
        () -> {
          debitBySql();
          in.readOnly(this::debitBySql);
        });
    String hidden = "WITH a AS (UPDATE account SET balance = 0 WHERE id = ? RETURNING 1) TABLE a";
    List<Work> writes =
        List.of(
            this::take,
            () -> ledger.queryForList(hidden, id),
            () -> stock.execute("SELECT 1; DELETE FROM item WHERE n < 0"),
            () ->
                stock.batchUpdate("DELETE FROM item WHERE n < 0", "DELETE FROM item WHERE n < 0"));
    Work each =
        () -> {
          for (Work write : writes) {
            assertSays("remove `readOnly`", assertThrows(DataAccessException.class, write::run));
          }
          assertThrows(IllegalTransactionStateException.class, () -> deliver("a"));
        };
    inBlock(() -> in.readOnly(each));
    assertBooks(100, 10);
  }

  @Test
  void aReadOnlyMethodSeesEarlierWritesAndAllowsLaterOnes() throws Exception {
    Work read =
        () -> {
          assertTrue(TransactionSynchronizationManager.isCurrentTransactionReadOnly());
          ledger.execute("WITH a AS (SELECT 'update' FROM account) (SELECT * FROM a)");
          heard.add("" + balance());
        };
    Work work =
        () -> {
          in.required(() -> account().debit(BigDecimal.TEN));
          in.readOnly(read);
          assertFalse(TransactionSynchronizationManager.isCurrentTransactionReadOnly());
          in.required(() -> in.readOnly(() -> account().debit(BigDecimal.TEN)));
        };
    inService(work);
    inBlock(work);
    inLocalScope(work);
    inBlock(
        () -> {
          debit();
          in.readOnly(read);
        });
    assertEquals(List.of("90", "70", "50", "10"), heard);
    assertBooks(10, 10);
  }

  /** The work must roll back with its caller, and then commit with it. */
  private void inServiceTwice(Work work) throws Exception {
    routes.work = work;
    rolledBack(() -> post("/stock/work"));
    inService(work);
  }

  @Test
  void whatNeedsATransactionFindsTheCallers() throws Exception {
    inServiceTwice(() -> in.mandatory(this::buy));
    inServiceTwice(() -> accounts.debit(id));
    assertBooks(40, 9);
    inService(() -> accounts.removeById(id));
    assertFalse(accounts.existsById(id));
    assertThrows(IllegalTransactionStateException.class, () -> in.mandatory(this::take));
  }

  @Test
  void workInsideSupportsReturnsToTheCaller() throws Exception {
    Work work =
        () -> {
          in.notSupported(this::debitBySql);
          take();
          assertThrows(Failure.class, () -> in.notSupported(thenFail(() -> {})));
          take();
          in.required(this::take);
          in.nested(this::take);
          in.mandatory(this::take);
          in.requiresNew(() -> {});
          in.supports(this::take);
        };
    inServiceTwice(() -> in.supports(work));
    assertBooks(40, 4);
    Work caught = () -> in.supports(() -> rolledBack(this::take));
    assertThrows(HttpServerErrorException.class, () -> inService(caught));
    assertBooks(40, 4);
  }

  @Test
  void aSessionWithANewSnapshotEndsWithTheCaller() throws Exception {
    inServiceTwice(
        () -> {
          in.required(() -> stock.queryForList("SELECT n FROM item"));
          in.required(this::take);
        });
    assertBooks(100, 9);
  }

  @Test
  void aFirstNestedMethodCannotTakeADeliveryBack() {
    Work nested = () -> assertThrows(Failure.class, () -> in.nested(thenFail(() -> deliver("a"))));
    assertThrows(HttpServerErrorException.class, () -> inService(() -> in.required(nested)));
  }

  @Test
  void aLibraryFindsTheRequestsConnectionBound() throws Exception {
    DataSource source = source("stockDataSource");
    var ofLibrary = new DataSourceTransactionManager(source("dataSource"));
    inServiceTwice(
        () -> {
          // As MyBatis does.
          Connection connection = DataSourceUtils.getConnection(source);
          take();
          if (!DataSourceUtils.isConnectionTransactional(connection, source)) {
            connection.commit();
          }
          DataSourceUtils.releaseConnection(connection, source);
          // As ShedLock does. This commits both times.
          Trial.run(
              ofLibrary,
              alone -> alone.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW),
              this::debitBySql);
          in.notSupported(() -> stock.queryForList("SELECT 1"));
          take();
        });
    assertBooks(40, 8);
  }

  @Test
  void aLaterMethodIsRefusedAReadThatNoLockRenews() {
    shop.stock.observer().execute("CREATE VIEW total AS SELECT sum(n) FROM item");
    shop.stock
        .observer()
        .execute(
            "CREATE FUNCTION kinds() RETURNS int READS SQL DATA"
                + " RETURN (SELECT count(*) FROM item)");
    for (String read :
        List.of("SELECT * FROM `total`", "SELECT KINDS()", "SELECT (SELECT sum(n) FROM item)")) {
      Work takeAndRead =
          () -> {
            take();
            var refusal = assertThrows(DataAccessException.class, () -> stock.queryForList(read));
            heard.add(refusal.getMostSpecificCause().getMessage());
          };
      Work work =
          () -> {
            take();
            stock.queryForList("SELECT n FROM item");
            in.required(takeAndRead);
          };
      assertThrows(HttpServerErrorException.class, () -> inService(work));
      assertTrue(heard.remove(0).contains("the snapshot of an earlier query"), read);
    }
    assertBooks(100, 10);
  }

  @Test
  void aServiceDropsAChangeThatNoMethodSavesAsSpringDoes() throws Exception {
    Work change =
        () -> {
          in.required(this::take);
          debit();
          accounts.count();
        };
    inService(change);
    Work persist = () -> ledgerEntities.persist(new Account(id + "-new", 5));
    assertThrows(HttpServerErrorException.class, () -> inService(persist));
    assertBooks(100, 9);
  }

  @Test
  void aServiceSavesAndLoadsLazilyAsWithOpenInView() throws Exception {
    in.required(() -> account().tags().add("gold"));
    inService(
        () -> {
          Account account = account();
          account.debit(BigDecimal.TEN);
          accounts.count();
          accounts.save(account);
          in.required(() -> account.debit(BigDecimal.TEN));
          heard.addAll(account.tags());
          accounts.delete(accounts.save(new Account(id + "-new", 5)));
          beans.publishEvent(new Listeners.BeforeCommit(this::debit));
        });
    assertEquals(List.of("gold"), heard);
    assertBooks(50, 10);
  }

  @Test
  void anEntityListenerMayUseARepositoryDuringAFlush() {
    EntityHooks.preUpdate = account -> heard.add("" + accounts.findById(id).isPresent());
    inBlock(
        () -> {
          debit();
          ledgerEntities.flush();
          debit();
        });
    assertEquals(List.of("true", "true"), heard);
    assertBooks(40, 10);
  }

  @Test
  void aTimeoutHoldsEvenIfItsExceptionIsCaught() {
    Work slow =
        () -> {
          debitBySql();
          // No event tells that a method's own time is over.
          Thread.sleep(1050);
        };
    Work work = () -> assertThrows(TransactionTimedOutException.class, () -> in.oneSecond(slow));
    assertSays("timeout of 1 s", assertThrows(AbortedException.class, () -> inBlock(work)));
    assertBooks(100, 10);
  }

  @Test
  void aTimeoutLimitsOnlyTheStatementsOfItsMethod() throws Exception {
    StatementCallback<Boolean> hasLimit = statement -> statement.getQueryTimeout() > 0;
    Work look = () -> heard.add("" + ledger.execute(hasLimit));
    Work work =
        () -> {
          in.halfAMinute(look);
          look.run();
        };
    inService(work);
    inLocalScope(work);
    assertEquals(List.of("true", "false", "true", "false"), heard);
  }

  @Test
  void aCaughtFailureSaysWhyNothingCommits() {
    assertRefusedEverywhere("Methods.required` has rolled back", () -> rolledBack(this::debit));
    Work overdraw = () -> account().debit(BigDecimal.valueOf(101));
    assertRefusedEverywhere(
        "check constraint",
        () -> {
          assertThrows(DataIntegrityViolationException.class, () -> in.required(overdraw));
          heard.add("caught");
        });
    assertEquals(3, heard.size());
  }
}
