package dev.handfast.spring;

import dev.handfast.Handfast;
import dev.handfast.saga.SagaHandler;
import java.util.concurrent.CompletableFuture;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.ApplicationArguments;
import org.springframework.boot.ApplicationRunner;
import org.springframework.context.ApplicationContext;

/** Registers the sagas of the route, which goes on in the background if the node may be down. */
final class SagaRegistration implements ApplicationRunner, DisposableBean {
  private final ApplicationContext context;
  private volatile CompletableFuture<?> registration = new CompletableFuture<>();

  SagaRegistration(ApplicationContext context) {
    this.context = context;
  }

  @Override
  public void run(ApplicationArguments arguments) {
    context.getBeanProvider(SagaHandler.class).ifAvailable(this::register);
  }

  private void register(SagaHandler sagas) {
    sagas.register(context.getBean(Handfast.class));
    registration = sagas.registered();
    context.getBean(LivenessReporter.class).watch(registration);
  }

  @Override
  public void destroy() {
    registration.cancel(false);
  }
}
