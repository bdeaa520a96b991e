package dev.handfast.spring;

import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import org.springframework.boot.availability.AvailabilityChangeEvent;
import org.springframework.boot.availability.LivenessState;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationListener;

/** Makes the application's liveness state BROKEN when work in the background has failed. */
final class LivenessReporter implements ApplicationListener<ApplicationReadyEvent> {
  private final ApplicationContext context;
  private volatile Throwable failure;

  LivenessReporter(ApplicationContext context) {
    this.context = context;
  }

  void watch(CompletableFuture<?> work) {
    work.whenComplete(
        (result, cause) -> {
          if (cause != null && !(cause instanceof CancellationException)) {
            failure = cause;
            publish();
          }
        });
  }

  /** Spring Boot has set the state to CORRECT by now, also over an earlier failure. */
  @Override
  public void onApplicationEvent(ApplicationReadyEvent event) {
    if (failure != null) {
      publish();
    }
  }

  private void publish() {
    AvailabilityChangeEvent.publish(context, failure, LivenessState.BROKEN);
  }
}
