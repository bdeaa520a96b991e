package dev.handfast.spring;

import dev.handfast.saga.Worker;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.context.ApplicationContext;
import org.springframework.context.SmartLifecycle;

/** Starts and stops the Worker beans with the application context. */
final class WorkerLifecycle implements SmartLifecycle {
  private final ApplicationContext context;
  private final List<Worker> started = new CopyOnWriteArrayList<>();

  WorkerLifecycle(ApplicationContext context) {
    this.context = context;
  }

  /** Starts before the web server and stops after it, because requests may wait for their sagas. */
  @Override
  public int getPhase() {
    return DEFAULT_PHASE - 4096;
  }

  @Override
  public void start() {
    for (Worker worker : context.getBeansOfType(Worker.class).values()) {
      started.add(worker.start());
      context.getBean(LivenessReporter.class).watch(worker.ended());
    }
  }

  /** It blocks, so only the worker's grace limits it, and not Spring's timeout for a phase. */
  @Override
  public void stop() {
    // After SIGTERM no more calls are taken. Otherwise `close` first finishes decided runs.
    if (isJvmEnding()) {
      started.forEach(Worker::stop);
    }
    closeAll();
  }

  /** The functions of every worker need their beans, also if `close` throws for one. */
  private void closeAll() {
    if (!started.isEmpty()) {
      try {
        started.remove(0).close();
      } finally {
        closeAll();
      }
    }
  }

  private static boolean isJvmEnding() {
    try {
      Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
      return false;
    } catch (IllegalStateException shutdownInProgress) {
      return true;
    }
  }

  @Override
  public boolean isRunning() {
    return !started.isEmpty();
  }
}
