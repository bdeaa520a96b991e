package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.saga.SagaCall;
import dev.handfast.service.Database;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.postgresql.ds.PGSimpleDataSource;

/** Functions that would count as done before or without their work. */
class DroppedWorkTest extends WorkerTestBase {
  private final Database unused = Database.of(new PGSimpleDataSource());

  private CompletableFuture<Boolean> sendAsync(SagaCall<Job> call) {
    return CompletableFuture.completedFuture(seen.add(call.key()));
  }

  @Test
  void aFunctionWithoutAnOutputCannotReturnAFuture() {
    ExecutorService pool = ForkJoinPool.commonPool();
    var external = saga.external("a", call -> {});
    var transaction = saga.transaction("b", unused, (db, call) -> {});
    List<Executable> declarations =
        List.of(
            () -> saga.external("c", this::sendAsync),
            () -> saga.external("c", call -> sendAsync(call)),
            () -> saga.afterCommit("c", call -> pool.submit(() -> 5_000_000_000L)),
            () -> saga.afterAbort("c", call -> CompletableFuture.runAsync(seen::clear)),
            () -> saga.afterCommit("c", unused, (db, call) -> sendAsync(call)),
            () -> saga.transaction("c", unused, (db, call) -> sendAsync(call)),
            () -> transaction.undo((db, call, output) -> sendAsync(call)),
            () -> external.undo(this::sendAsync),
            () ->
                external.undo(
                    (call, output) ->
                        sendAsync(call)
                            .thenApply(String::valueOf)
                            .thenAccept(seen::add)
                            .thenRun(seen::clear)
                            .exceptionally(error -> null)));
    for (Executable declare : declarations) {
      assertHas(assertThrows(IllegalArgumentException.class, declare), "Future, for which nobody");
    }
  }

  @Test
  void aFunctionCanWaitForAFutureOrLeaveItInABlock() {
    saga.external("waits", call -> sendAsync(call).join()).with(WorkerTestBase::easy);
    saga.external(
        "leaves",
        call -> {
          sendAsync(call);
        });
    node.worker(saga);
    submit().await();
    assertEquals(2, seen.stream().distinct().count());
  }

  private interface Mailer extends Function<String, CompletableFuture<Void>> {}

  private static <T> T retry(Callable<? extends T> work, int times) throws Exception {
    return work.call();
  }

  private static <T> T await(Callable<CompletableFuture<T>> work) throws Exception {
    return work.call().join();
  }

  @Test
  void aTypeVariableDoesNotHideAFuture() {
    Mailer mailer = key -> new CompletableFuture<>();
    List<Executable> declarations =
        List.of(
            () -> saga.external("a", call -> retry(() -> sendAsync(call), 3)),
            () -> saga.afterCommit("a", unused, (db, call) -> retry(() -> sendAsync(call), 3)),
            () -> saga.afterCommit("a", unused, (db, call) -> mailer.apply(call.key())));
    for (Executable declare : declarations) {
      assertHas(assertThrows(IllegalArgumentException.class, declare), "wait for it");
    }
  }

  @Test
  void otherGenericResultsMayBeDropped() {
    Map<String, CompletableFuture<Void>> pending = new HashMap<>();
    Function<String, Boolean> note = seen::add;
    saga.external("a", call -> retry(() -> sendAsync(call).join(), 3));
    saga.external("b", call -> await(() -> sendAsync(call)));
    saga.external("c", call -> pending.remove(call.key()));
    saga.external(
        "d",
        call -> {
          note.apply(call.key());
        });
  }

  @Test
  void aResultWhoseTypeIsErasedIsNotDropped() {
    Function<SagaCall<Job>, CompletableFuture<Boolean>> send = this::sendAsync;
    Callable<Future<?>> work = () -> begun;
    List<Executable> declarations =
        List.of(
            () -> saga.external("a", call -> send.apply(call)),
            () -> saga.external("a", send::apply),
            () -> saga.afterCommit("a", unused, (db, call) -> send.apply(call)),
            () -> saga.external("a", call -> retry(work, 3)));
    for (Executable declare : declarations) {
      assertHas(assertThrows(IllegalArgumentException.class, declare), "may be a future");
    }
  }

  /** As in Netty. */
  private static class ChannelFuture extends CompletableFuture<Void> {
    ChannelFuture sync() {
      join();
      return this;
    }
  }

  private ChannelFuture sync() {
    return new ChannelFuture();
  }

  @Test
  void aWaitMayReturnItsFuture() {
    saga.external("waits", call -> new ChannelFuture().sync());
    assertThrows(IllegalArgumentException.class, () -> saga.external("starts", call -> sync()));
  }

  @Test
  void aMapOfFuturesIsNoOutput() {
    saga.external("charge", Map.class, call -> Map.of("book", begun)).with(WorkerTestBase::once);
    assertHas(abort(), "CompletableFuture, which is no output");
  }

  @Test
  void aSecondUndoDoesNotReplaceTheFirst() {
    var external = saga.external("a", call -> {}).undo(call -> {});
    assertThrows(IllegalArgumentException.class, () -> external.undo(call -> {}));
    var transaction = saga.transaction("b", unused, (db, call) -> {}).undo((db, call, it) -> {});
    assertThrows(IllegalArgumentException.class, () -> transaction.undo((db, call, it) -> {}));
  }
}
