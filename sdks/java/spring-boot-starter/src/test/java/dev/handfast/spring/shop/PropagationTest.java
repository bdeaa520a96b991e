package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.spring.shop.Methods.Work;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.interceptor.TransactionAspectSupport;

class PropagationTest extends ShopTestBase {
  @Test
  void bothDatabasesCommitWithoutARequestForEachSession() throws Exception {
    in.required(this::buy);
    // The second `:commit` waits until the node has committed PostgreSQL.
    assertEquals(List.of("transactions", "commit", "commit"), shop.proxy.verbs());
    assertBooks(70, 9);
  }

  @Test
  void anExceptionRollsBothBack() {
    rolledBack(
        () -> {
          buy();
          accounts.flush();
        });
    assertBooks(100, 10);
  }

  @Test
  void jakartasAnnotationWorksToo() throws Exception {
    assertThrows(Failure.class, () -> in.jakarta(thenFail(this::buy)));
    in.jakarta(this::buy);
    assertBooks(70, 9);
  }

  @Test
  void aTransactionWithoutWorkDoesNotCallTheNode() throws Exception {
    in.required(this::listen);
    assertHeardCommit();
    assertEquals(List.of(), shop.proxy.paths);
  }

  @Test
  void requiredSupportsAndMandatoryTakePart() {
    rolledBack(
        () -> {
          in.required(this::debitBySql);
          in.supports(this::take);
          in.mandatory(this::take);
        });
    assertBooks(100, 10);
  }

  @Test
  void aCaughtFailureOfAnInnerMethodRollsBack() {
    Work outer =
        () -> {
          buy();
          assertThrows(Failure.class, () -> in.required(thenFail(() -> {})));
        };
    assertThrows(UnexpectedRollbackException.class, () -> in.required(outer));
    assertBooks(100, 10);
  }

  @Test
  void requiresNewCommitsAlone() {
    rolledBack(
        () -> {
          String outer = transactions.current().gid();
          take();
          in.requiresNew(
              () -> {
                debit();
                assertNotEquals(outer, transactions.current().gid());
              });
          take();
        });
    assertBooks(70, 10);
  }

  @Test
  void requiresNewRollsBackAlone() throws Exception {
    in.required(
        () -> {
          debit();
          assertThrows(Failure.class, () -> in.requiresNew(thenFail(this::take)));
          debit();
        });
    assertBooks(40, 10);
  }

  @Test
  void notSupportedWorksOutside() {
    rolledBack(
        () -> {
          debitBySql();
          in.notSupported(this::take);
          debitBySql();
        });
    assertBooks(100, 9);
  }

  @Test
  void aTransactionInsideSupportsDoesNotUseItsConnection() throws Exception {
    in.supports(
        () -> {
          take();
          account();
          rolledBack(
              () -> {
                buy();
                accounts.flush();
              });
        });
    assertBooks(100, 9);
  }

  @Test
  void mandatoryAndNeverRefuse() throws Exception {
    assertThrows(IllegalTransactionStateException.class, () -> in.mandatory(this::take));
    assertThrows(
        IllegalTransactionStateException.class, () -> in.required(() -> in.never(this::take)));
    in.never(this::take);
    assertBooks(100, 9);
  }

  @Test
  void nestedAloneBeginsATransaction() throws Exception {
    in.nested(this::buy);
    assertBooks(70, 9);
  }

  @Test
  void rollbackRulesHold() {
    Work checked =
        () -> {
          buy();
          throw new IOException();
        };
    assertThrows(IOException.class, () -> in.withRules(checked));
    assertBooks(100, 10);
    assertThrows(IOException.class, () -> in.required(checked));
    assertBooks(70, 9);
    assertThrows(
        ArithmeticException.class,
        () ->
            in.withRules(
                () -> {
                  buy();
                  throw new ArithmeticException();
                }));
    assertBooks(40, 8);
  }

  @Test
  void setRollbackOnlyRollsBackQuietly() throws Exception {
    in.required(
        () -> {
          buy();
          TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
        });
    assertBooks(100, 10);
  }

  @Test
  void anAsyncMethodHasATransactionOfItsOwn() {
    rolledBack(
        () -> {
          take();
          in.async(this::debit).get();
          CompletableFuture.runAsync(
                  () -> assertThrows(NoTransactionException.class, transactions::current))
              .get();
        });
    assertBooks(70, 10);
  }
}
