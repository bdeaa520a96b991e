package dev.handfast.spring;

import dev.handfast.saga.SagaHandler;
import dev.handfast.service.Handler;
import dev.handfast.service.HandlerServlet;
import dev.handfast.service.Service;
import jakarta.servlet.ServletContext;
import jakarta.servlet.http.HttpServletRequest;
import java.util.List;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.boot.web.servlet.ServletContextInitializer;

/** Serves the sagas at their prefixes, and each Handler bean whose name is a servlet pattern. */
final class HandlerRoutes implements ServletContextInitializer {
  private static final String SERVLET_PREFIX = "handfast ";

  private final ListableBeanFactory beans;

  HandlerRoutes(ListableBeanFactory beans) {
    this.beans = beans;
  }

  @Override
  public void onStartup(ServletContext servlets) {
    // Without a Service, all sagas run in workers. They and their beans must not be made this
    // early, when Spring cannot inject an EntityManager yet.
    boolean hasService = beans.getBeanNamesForType(Service.class).length > 0;
    for (String name : beans.getBeanNamesForType(Handler.class)) {
      if ((hasService || !name.equals("handfastSagas"))
          && beans.getBean(name) instanceof Handler handler) {
        serve(servlets, name, handler);
      }
    }
  }

  /** Whether the request goes to one of these routes. */
  static boolean serves(HttpServletRequest request) {
    return String.valueOf(request.getHttpServletMapping().getServletName())
        .startsWith(SERVLET_PREFIX);
  }

  private static void serve(ServletContext servlets, String name, Handler handler) {
    List<String> patterns = name.startsWith("/") ? List.of(name) : List.of();
    if (handler instanceof SagaHandler sagas) {
      patterns = sagas.prefixes().stream().map(prefix -> prefix + "/*").toList();
    }
    for (String pattern : patterns) {
      var servlet = servlets.addServlet(SERVLET_PREFIX + pattern, new HandlerServlet(handler));
      if (servlet == null || !servlet.addMapping(pattern).isEmpty()) {
        throw new IllegalStateException("Another servlet has the pattern " + pattern);
      }
    }
  }
}
