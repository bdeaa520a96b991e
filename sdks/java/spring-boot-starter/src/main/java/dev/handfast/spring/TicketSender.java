package dev.handfast.spring;

import static dev.handfast.spring.NonRedirectingFactory.copyHeaders;
import static dev.handfast.spring.NonRedirectingFactory.read;

import dev.handfast.JoinCall;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiPredicate;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpMethod;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.BufferingClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpRequest;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.http.client.InterceptingClientHttpRequestFactory;
import org.springframework.http.client.support.HttpRequestWrapper;
import org.springframework.util.ReflectionUtils;

/**
 * Sends a request that has a ticket. An HTTP client would take the ticket along to any address that
 * a redirect names, unseen by interceptors. So this class follows redirects in the client's place.
 *
 * @param listedUri the request's address as it is listed, before a load balancer replaced it
 */
record TicketSender(JoinedServices services, URI listedUri) {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final Set<Class<?>> WARNED_CLASSES = ConcurrentHashMap.newKeySet();
  private static final String INTERCEPTED =
      "org.springframework.http.client.InterceptingClientHttpRequest";
  private static final int REDIRECTS_MAX = 5;
  private static final List<String> HEADERS_OF_ORIGIN =
      List.of(HttpHeaders.AUTHORIZATION, HttpHeaders.COOKIE, HttpHeaders.HOST);

  /** Takes the place of the execution, which is the rest of the chain after the interceptor. */
  ClientHttpResponse send(HttpRequest request, byte[] body, ClientHttpRequestExecution execution)
      throws IOException {
    HttpRequest original = request;
    while (original instanceof HttpRequestWrapper wrapper) {
      original = wrapper.getRequest();
    }
    List<ClientHttpRequestInterceptor> chain = chainAfterJoin(original);
    if (chain == null) {
      warnOnce(original.getClass());
      return execution.execute(request, body);
    }
    chain.add(this::followRedirects);
    ClientHttpRequest copy =
        new InterceptingClientHttpRequestFactory(factoryOf(original), chain)
            .createRequest(request.getURI(), request.getMethod());
    copyHeaders(request.getHeaders(), copy.getHeaders(), List.of());
    copy.getAttributes().putAll(request.getAttributes());
    copy.getBody().write(body);
    return copy.execute();
  }

  /** Returns null unless the request is Spring's own, and has the interceptor in its chain. */
  private static List<ClientHttpRequestInterceptor> chainAfterJoin(HttpRequest original) {
    if (!original.getClass().getName().equals(INTERCEPTED)) {
      return null;
    }
    List<ClientHttpRequestInterceptor> chain = null;
    for (Object interceptor : (List<?>) read(original, "interceptors")) {
      if (interceptor instanceof JoinInterceptor) {
        chain = new ArrayList<>();
      } else if (chain != null) {
        chain.add((ClientHttpRequestInterceptor) interceptor);
      }
    }
    return chain;
  }

  @SuppressWarnings("unchecked") // It is the declared type of Spring's field.
  private static ClientHttpRequestFactory factoryOf(HttpRequest original) {
    var given = (ClientHttpRequestFactory) read(original, "requestFactory");
    var factory = new NonRedirectingFactory(given, TicketSender::warnOnce);
    // Spring 6 lacks this field.
    boolean isBuffered =
        ReflectionUtils.findField(original.getClass(), "bufferingPredicate") != null
            && ((BiPredicate<URI, HttpMethod>) read(original, "bufferingPredicate"))
                .test(original.getURI(), original.getMethod());
    return isBuffered ? new BufferingClientHttpRequestFactory(factory) : factory;
  }

  /** It is no error, because a test's mock is such a class too. */
  private static void warnOnce(Class<?> requestClass) {
    if (WARNED_CLASSES.add(requestClass)) {
      LOG.log(
          Level.WARNING,
          "a redirect could take a transaction's ticket to another host, because the starter does"
              + " not know %s: turn off redirects in that HTTP client"
                  .formatted(requestClass.getName()));
    }
  }

  private ClientHttpResponse followRedirects(
      HttpRequest first, byte[] body, ClientHttpRequestExecution execution) throws IOException {
    HttpRequest request = first;
    for (int redirects = 0; ; redirects++) {
      ClientHttpResponse response = execution.execute(request, body);
      URI target = redirects < REDIRECTS_MAX ? targetOf(request, response) : null;
      if (target == null || !mayGetTicket(target, first.getURI())) {
        return response;
      }
      response.close();
      request = redirect(request, target);
    }
  }

  /** Returns null unless the response asks for the same request at another address. */
  private static URI targetOf(HttpRequest request, ClientHttpResponse response) throws IOException {
    HttpMethod method = request.getMethod();
    boolean keepsMethod =
        switch (response.getStatusCode().value()) {
          case 307, 308 -> true;
          case 301, 302 -> !method.equals(HttpMethod.POST);
          case 303 -> method.equals(HttpMethod.GET) || method.equals(HttpMethod.HEAD);
          default -> false;
        };
    String location = response.getHeaders().getFirst(HttpHeaders.LOCATION);
    String joined = response.getHeaders().getFirst(JoinCall.JOINED_HEADER);
    if (!keepsMethod || location == null || (joined != null && !joined.equals("none"))) {
      return null;
    }
    try {
      URI target = request.getURI().resolve(location);
      return target.getRawAuthority() == null ? null : target;
    } catch (IllegalArgumentException e) {
      // The caller gets the redirect, which does not count as joined.
      return null;
    }
  }

  /** An instance that a load balancer has chosen has the listed paths of its service. */
  private boolean mayGetTicket(URI target, URI instance) {
    String atService = JoinedServices.origin(listedUri) + target.getRawPath();
    return services.isListed(target)
        || (JoinedServices.hasSameOrigin(target, instance)
            && services.isListed(URI.create(atService)));
  }

  private static HttpRequest redirect(HttpRequest request, URI target) {
    HttpHeaders headers = new HttpHeaders();
    boolean isSameOrigin = JoinedServices.hasSameOrigin(target, request.getURI());
    copyHeaders(request.getHeaders(), headers, isSameOrigin ? List.of() : HEADERS_OF_ORIGIN);
    return new HttpRequestWrapper(request) {
      @Override
      public URI getURI() {
        return target;
      }

      @Override
      public HttpHeaders getHeaders() {
        return headers;
      }
    };
  }
}
