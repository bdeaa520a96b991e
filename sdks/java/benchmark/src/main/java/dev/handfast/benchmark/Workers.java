package dev.handfast.benchmark;

import dev.handfast.Handfast;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import java.util.Collections;
import java.util.Locale;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Runs sagas of two empty functions in a worker. Arguments: the node's address, callers, seconds.
 */
public final class Workers {
  record Empty() {}

  private Workers() {}

  public static void main(String[] args) throws Exception {
    Handfast hf = Handfast.builder(args[0]).build();
    int callers = Integer.parseInt(args[1]);
    AtomicLong calls = new AtomicLong();
    Saga<Empty> saga = Saga.of("java-workers", 1, Empty.class);
    saga.external("first", call -> calls.incrementAndGet());
    saga.external("second", call -> calls.incrementAndGet());

    Worker worker = Worker.of(hf, saga).start();
    ExecutorService threads = Executors.newFixedThreadPool(callers);
    try (worker) {
      String prefix = UUID.randomUUID() + "-";
      AtomicLong sagas = new AtomicLong();
      long began = System.nanoTime();
      long end = began + (long) (Double.parseDouble(args[2]) * 1e9);
      Callable<Void> caller =
          () -> {
            while (System.nanoTime() - end < 0) {
              saga.run(hf, prefix + sagas.incrementAndGet(), new Empty());
            }
            return null;
          };
      for (Future<Void> ended : threads.invokeAll(Collections.nCopies(callers, caller))) {
        ended.get();
      }
      double seconds = (System.nanoTime() - began) / 1e9;
      String line = "{\"sagas\":%d,\"seconds\":%.3f,\"calls\":%d}%n";
      System.out.printf(Locale.ROOT, line, sagas.get(), seconds, calls.get());
    } finally {
      threads.shutdown();
    }
  }
}
