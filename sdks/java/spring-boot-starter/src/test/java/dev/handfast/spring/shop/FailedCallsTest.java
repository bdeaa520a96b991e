package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.spring.JoinCapability;
import dev.handfast.spring.shop.JoinTest.StockClient;
import dev.handfast.spring.shop.Methods.Work;
import feign.Feign;
import feign.InvocationHandlerFactory.MethodHandler;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import org.junit.jupiter.api.Test;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.web.client.HttpServerErrorException;

/** Calls that end in an exception handler, a deadlock, or a circuit breaker's fallback. */
class FailedCallsTest extends ShopTestBase {
  private void read() {
    account();
    ledger.queryForList("SELECT balance FROM account WHERE id = ? FOR UPDATE", id);
    stock.queryForList("SELECT n FROM item WHERE id = ? FOR UPDATE", id);
  }

  @Test
  void anExceptionHandlerMayRefuseAfterReadsWhoseLocksAreThenFree() throws Exception {
    catchAll.status = 200;
    List<Work> services =
        List.of(
            thenFail(this::read),
            thenFail(() -> in.required(this::read)),
            () -> in.required(thenFail(this::read)));
    for (Work service : services) {
      routes.work = service;
      in.required(
          () -> {
            assertEquals("not ok", post("/stock/work"));
            buy();
          });
    }
    assertBooks(10, 7);
  }

  @Test
  void anExceptionHandlerCannotHideAWriteOrADeliveryAfterReads() {
    catchAll.status = 200;
    for (Work more : List.<Work>of(this::take, () -> deliver("tell"))) {
      Work method =
          () -> {
            read();
            more.run();
          };
      routes.work = () -> in.required(thenFail(method));
      Work caller = () -> assertThrows(HttpServerErrorException.class, () -> post("/stock/work"));
      assertThrows(UnexpectedRollbackException.class, () -> in.required(caller));
      assertBooks(100, 10);
    }
  }

  /** On MariaDB, the prepared branch of another test could hide the deadlock. */
  @Test
  void twoCallsThatWriteOneRowNameTheDeadlock() {
    routes.work = () -> in.required(this::debitBySql);
    Work twice =
        () -> {
          post("/stock/work");
          post("/stock/work");
        };
    var failure = assertThrows(UnexpectedRollbackException.class, () -> in.required(twice));
    assertSays("own_deadlock", failure);
    assertSays("in one call", failure);
    assertBooks(100, 10);
  }

  /** Its circuit breaker gives up at the event, and leaves the request to the test. */
  private StockClient impatientClient(
      CompletableFuture<MethodHandler> request, CompletableFuture<?> givesUp) {
    return Feign.builder()
        .invocationHandlerFactory(
            (target, methods) ->
                (proxy, method, arguments) -> {
                  request.complete(methods.get(method));
                  givesUp.get();
                  return "fallback";
                })
        .addCapability(beans.getBean(JoinCapability.class))
        .target(StockClient.class, shop.url);
  }

  private static Object send(MethodHandler request) {
    try {
      return request.invoke(null);
    } catch (Throwable e) {
      throw new CompletionException(e);
    }
  }

  @Test
  void aResponseAfterTheFallbackCannotCommit() {
    var request = new CompletableFuture<MethodHandler>();
    var hasArrived = new CompletableFuture<Void>();
    var hasFallenBack = new CompletableFuture<Void>();
    var response = request.thenApplyAsync(FailedCallsTest::send);
    routes.work =
        () -> {
          take();
          hasArrived.complete(null);
          hasFallenBack.get();
        };
    Work work =
        () -> {
          debitBySql();
          assertEquals("fallback", impatientClient(request, hasArrived).work());
          hasFallenBack.complete(null);
          assertEquals("done", response.get());
        };
    var failure = assertThrows(UnexpectedRollbackException.class, () -> in.required(work));
    assertSays("stopped waiting", failure);
    assertBooks(100, 10);
  }

  @Test
  void aRequestAfterTheFallbackIsNotSent() throws Exception {
    var request = new CompletableFuture<MethodHandler>();
    in.required(impatientClient(request, request)::work);
    var response = request.thenApplyAsync(FailedCallsTest::send);
    assertSays("was not sent", assertThrows(CompletionException.class, response::join));
  }
}
