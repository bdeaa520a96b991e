package dev.handfast.spring;

import dev.handfast.event.EventConsumer;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.context.ApplicationContext;
import org.springframework.context.SmartLifecycle;

/** Starts and stops the EventConsumer beans with the application context. */
final class ConsumerLifecycle implements SmartLifecycle {
  private final ApplicationContext context;
  private final List<EventConsumer> started = new CopyOnWriteArrayList<>();

  ConsumerLifecycle(ApplicationContext context) {
    this.context = context;
  }

  /** Starts before the web server and stops after it, as the sagas' worker does. */
  @Override
  public int getPhase() {
    return DEFAULT_PHASE - 4096;
  }

  @Override
  public void start() {
    for (EventConsumer consumer : context.getBeansOfType(EventConsumer.class).values()) {
      started.add(consumer.start());
      context.getBean(LivenessReporter.class).watch(consumer.ended());
    }
  }

  /** It waits for running handlers, which need their beans. A failure was logged at its time. */
  @Override
  public void stop() {
    started.forEach(EventConsumer::stop);
    started.forEach(consumer -> consumer.ended().exceptionally(failure -> null).join());
    started.clear();
  }

  @Override
  public boolean isRunning() {
    return !started.isEmpty();
  }
}
