import dev.handfast.Handfast;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;

/** The saga in Java: {@code JavaSaga.java URL worker|callers}. */
public final class JavaSaga {
  record Input(int caller) {}

  private final AtomicLong calls = new AtomicLong();
  private final AtomicLong gids = new AtomicLong();
  private final ExecutorService threads = Executors.newCachedThreadPool();
  private final Saga<Input> saga = Saga.of("bench-java", 1, Input.class);
  private final Handfast hf;

  private JavaSaga(String url) {
    hf = Handfast.builder(url).build();
    for (String name : List.of("first", "second")) {
      saga.external(name, call -> calls.incrementAndGet()).undo(call -> {});
    }
  }

  public static void main(String[] args) throws Exception {
    JavaSaga program = new JavaSaga(args[0]);
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
    try (Worker worker =
        args[1].equals("worker") ? Worker.of(program.hf, program.saga).start() : null) {
      for (String line = lines.readLine(); line != null; line = lines.readLine()) {
        String[] load = line.split(" ");
        program.runRound(Integer.parseInt(load[0]), Double.parseDouble(load[1]));
      }
    } finally {
      program.threads.shutdown();
    }
  }

  private void runRound(int callers, double seconds) throws Exception {
    long began = System.nanoTime();
    List<Callable<Long>> tasks = new ArrayList<>();
    for (int caller = 0; caller < callers; caller++) {
      Input input = new Input(caller);
      tasks.add(() -> runUntil(began + (long) (seconds * 1e9), input));
    }
    long sagas = 0;
    for (Future<Long> ended : threads.invokeAll(tasks)) {
      sagas += ended.get();
    }
    double took = (System.nanoTime() - began) / 1e9;
    String line = "{\"sagas\": %d, \"seconds\": %.3f, \"calls\": %d}%n";
    System.out.printf(Locale.ROOT, line, sagas, took, calls.get());
  }

  private long runUntil(long endNanos, Input input) {
    long sagas = 0;
    for (; System.nanoTime() - endNanos < 0; sagas++) {
      saga.run(hf, "bench-" + gids.incrementAndGet(), input);
    }
    return sagas;
  }
}
