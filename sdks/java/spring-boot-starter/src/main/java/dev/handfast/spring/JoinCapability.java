package dev.handfast.spring;

import dev.handfast.JoinCall;
import feign.Capability;
import feign.Client;
import feign.InvocationHandlerFactory;
import feign.Request;
import feign.Response;
import java.io.IOException;
import java.net.URI;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/**
 * Is {@link JoinInterceptor} for Feign. Spring Cloud adds this bean to each Feign client; give it
 * to {@code addCapability} of a builder of your own.
 */
public final class JoinCapability implements Capability {
  private final JoinedServices services;

  JoinCapability(JoinedServices services) {
    this.services = services;
  }

  @Override
  public Client enrich(Client client) {
    return (request, options) -> {
      // Feign leaves signs in a query that URI refuses.
      URI target = URI.create(request.url().split("\\?", 2)[0]);
      Function<String, JoinCall> callFactory = WaitingCaller.callFactory(services.manager());
      return callFactory == null || !services.isListed(target)
          ? client.execute(request, options)
          : send(client, callFactory.apply(request.httpMethod().name()), request, options);
    };
  }

  @Override
  public InvocationHandlerFactory enrich(InvocationHandlerFactory factory) {
    if (services.addresses().isEmpty()) {
      return factory;
    }
    return (target, methods) -> new FeignHandler(services.manager(), factory, target, methods);
  }

  private static Response send(
      Client client, JoinCall call, Request request, Request.Options options) throws IOException {
    Response response = null;
    try {
      response = client.execute(withTicket(request, call), withoutRedirects(options));
      var joined = response.headers().getOrDefault(JoinCall.JOINED_HEADER, List.of());
      call.responded(response.status(), List.copyOf(joined));
      // Exceptions show the response's request, and the ticket is a secret.
      return response.toBuilder().request(request).build();
    } catch (IOException | RuntimeException e) {
      call.failed(e);
      if (response != null) {
        response.close();
      }
      throw e;
    }
  }

  private static Request withTicket(Request request, JoinCall call) {
    Map<String, Collection<String>> headers = new LinkedHashMap<>(request.headers());
    call.headers().forEach((name, value) -> headers.put(name, List.of(value)));
    return Request.create(
        request.httpMethod(),
        request.url(),
        headers,
        request.body(),
        request.charset(),
        request.requestTemplate());
  }

  private static Request.Options withoutRedirects(Request.Options options) {
    return new Request.Options(
        options.connectTimeoutMillis(),
        TimeUnit.MILLISECONDS,
        options.readTimeoutMillis(),
        TimeUnit.MILLISECONDS,
        false);
  }
}
