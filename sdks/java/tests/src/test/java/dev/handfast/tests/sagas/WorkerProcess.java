package dev.handfast.tests.sagas;

import com.sun.net.httpserver.HttpServer;
import dev.handfast.Handfast;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;

/** A worker in a JVM of its own, for signals. Its function runs until it is interrupted. */
final class WorkerProcess {
  record Job() {}

  private WorkerProcess() {}

  static Saga<Job> saga(String name, String workers, Callable<String> function) {
    Saga<Job> saga = Saga.of(name, 1, Job.class).workers(workers);
    saga.external("work", String.class, call -> function.call());
    return saga;
  }

  /** The class path has only the SDK, which is quick to start. */
  static Process start(String url, String name, String workers, boolean hasWebServer)
      throws IOException {
    return new ProcessBuilder(
            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-cp",
            locationOf(Worker.class) + File.pathSeparator + locationOf(WorkerProcess.class),
            WorkerProcess.class.getName(),
            url,
            name,
            workers,
            Boolean.toString(hasWebServer))
        .redirectErrorStream(true)
        .start();
  }

  private static String locationOf(Class<?> type) {
    return type.getProtectionDomain().getCodeSource().getLocation().getPath();
  }

  public static void main(String[] args) throws IOException {
    if (Boolean.parseBoolean(args[3])) {
      HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0).start();
    }
    Callable<String> function =
        () -> {
          System.out.println("running");
          try {
            new CountDownLatch(1).await();
            return "not interrupted";
          } catch (InterruptedException e) {
            return "interrupted";
          }
        };
    Handfast hf = Handfast.builder(args[0]).token("").build();
    Worker.of(hf, saga(args[1], args[2], function)).run();
  }
}
