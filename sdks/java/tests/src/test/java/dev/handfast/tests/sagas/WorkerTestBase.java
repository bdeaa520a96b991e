package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.OnExhausted;
import dev.handfast.Retry;
import dev.handfast.internal.Backoff;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.test.HandfastNode;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.function.BooleanSupplier;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Has a node for each class, because these tests crash it and move its clock. */
abstract class WorkerTestBase {
  @RegisterExtension
  static HandfastNode node =
      HandfastNode.builder()
          .resource("shop", Stage.serviceAt(""))
          .resource("brief", "worker:")
          .setting("resources.brief.lease_ms", "1000")
          .build();

  record Job(List<Integer> items) {}

  final String name = Stage.newName();
  final Handfast hf = node.client();
  final Saga<Job> saga = Saga.of(name, 1, Job.class).onExhausted(OnExhausted.ABORT);
  final List<Object> seen = new CopyOnWriteArrayList<>();
  final CompletableFuture<Void> begun = new CompletableFuture<>();
  final CompletableFuture<Void> released = new CompletableFuture<>();

  /** On a busy node, a quick worker can abort the run before the response. */
  Run submit() {
    try {
      return saga.submit(hf, name, new Job(List.of(1, 2)));
    } catch (AbortedException early) {
      return Run.of(hf, name);
    }
  }

  /** Runs the saga in a new worker until its last undo. */
  AbortedException abort() {
    node.worker(saga);
    Run run = submit();
    node.fastForward(name);
    return assertThrows(AbortedException.class, run::await);
  }

  static Branch once(Branch branch) {
    return branch.retry(Retry.create().attempts(1));
  }

  /** For a step that needs no undo. */
  static Branch easy(Branch branch) {
    return branch.compensation("easy");
  }

  String blockUntilInterrupt() throws InterruptedException {
    begun.complete(null);
    new CountDownLatch(1).await();
    return "never";
  }

  /** For a state of which nothing tells. */
  static void awaitTrue(BooleanSupplier condition) {
    Backoff backoff = new Backoff(Duration.ofMillis(10), Duration.ofMinutes(2));
    while (!condition.getAsBoolean()) {
      assertTrue(backoff.pause());
    }
  }

  static void assertHas(Throwable thrown, String... parts) {
    for (String part : parts) {
      assertTrue(thrown.getMessage().contains(part), part + " is not in: " + thrown.getMessage());
    }
  }
}
