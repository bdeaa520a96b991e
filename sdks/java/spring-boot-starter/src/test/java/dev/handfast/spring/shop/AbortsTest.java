package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.spring.shop.Methods.Work;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.dao.DataAccessException;
import org.springframework.dao.DataAccessResourceFailureException;
import org.springframework.http.HttpStatus;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.web.client.HttpClientErrorException;
import org.springframework.web.client.HttpServerErrorException;
import org.springframework.web.server.ResponseStatusException;

/** When the node ends a transaction's connections, that does not look like a database's outage. */
class AbortsTest extends ShopTestBase {
  private volatile String gid;

  private void lockRows() {
    debitBySql();
    take();
    gid = transactions.current().gid();
  }

  private void passDeadline() {
    lockRows();
    shop.node.advance(Duration.ofSeconds(60));
    // The locks are free once the connections have ended.
    assertBooks(100, 10);
  }

  @Test
  void aPassedDeadlineIsATimeout() {
    for (Work next : List.<Work>of(this::debitBySql, this::take, this::debit)) {
      heard.clear();
      Work late =
          () -> {
            listen();
            passDeadline();
            next.run();
          };
      var failure = assertThrows(TransactionTimedOutException.class, () -> in.halfAMinute(late));
      assertSays(gid + " has aborted", failure);
      assertEquals("deadline", assertInstanceOf(AbortedException.class, failure.getCause()).code());
      assertHeardRollback();
    }
  }

  @Test
  void anOuterTransactionGoesOnAfterTheTimeoutOfANewOne() throws Exception {
    Work late =
        () -> {
          passDeadline();
          take();
        };
    in.required(
        () -> {
          assertThrows(TransactionTimedOutException.class, () -> in.requiresNew(late));
          buy();
        });
    assertBooks(70, 9);
  }

  @Test
  void theApplicationsOwnExceptionStays() {
    assertThrows(Failure.class, () -> in.halfAMinute(thenFail(this::passDeadline)));
  }

  @Test
  void aConnectionThatEndsForAnotherReasonStaysAnOutage() {
    Work outage = () -> ledger.execute("SELECT pg_terminate_backend(pg_backend_pid())");
    assertThrows(DataAccessResourceFailureException.class, () -> in.required(outage));
  }

  @Test
  void aHarmlessErrorOfAServiceIsNotBlamed() {
    routes.work = thenFail(() -> {});
    Work work =
        () -> {
          assertThrows(HttpServerErrorException.class, () -> post("/stock/work"));
          ledger.execute("SELECT pg_cancel_backend(pg_backend_pid()), pg_sleep(20)");
        };
    assertThrows(DataAccessException.class, () -> in.required(work));
  }

  @Test
  void aDeadlockInAStatementIsAConcurrencyFailure() throws Exception {
    var hasItem = new CountDownLatch(1);
    var younger = new AtomicReference<CompletableFuture<Void>>();
    Work opposite =
        () -> {
          take();
          gid = transactions.current().gid();
          hasItem.countDown();
          debitBySql();
        };
    in.required(
        () -> {
          debitBySql();
          // The node counts the age from here, and aborts the younger transaction.
          transactions.current();
          younger.set(in.async(opposite));
          hasItem.await();
          take();
        });
    Throwable failure = assertThrows(ExecutionException.class, younger.get()::get).getCause();
    assertSays(gid + " has aborted", assertInstanceOf(ConcurrencyFailureException.class, failure));
    assertBooks(70, 9);
  }

  @Test
  void aCalledServiceThatHasFailedIsNamed() {
    routes.work =
        () -> {
          in.required(this::account);
          throw new ResponseStatusException(HttpStatus.NOT_FOUND);
        };
    for (Work next : List.<Work>of(this::take, () -> {})) {
      Work work =
          () -> {
            lockRows();
            assertThrows(HttpClientErrorException.NotFound.class, () -> post("/stock/work"));
            assertBooks(100, 10);
            next.run();
          };
      var failure = assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
      assertSays(gid + " has aborted", failure);
      assertSays("called service has responded with 404", failure);
    }
  }
}
