package dev.handfast.spring;

import dev.handfast.JoinCall;
import java.io.IOException;
import java.net.URI;
import java.util.List;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.http.client.support.HttpRequestWrapper;

/**
 * Sends the transaction's ticket to the services in {@code handfast.join.services}, so that they
 * join it. The starter adds this bean to each RestClient and RestTemplate that is a bean, or is
 * made from a builder that is one. Add it yourself to any other.
 */
public final class JoinInterceptor implements ClientHttpRequestInterceptor {
  /** An HTTP client may follow redirects unseen, so only the service can notice a new method. */
  static final String METHOD_HEADER = "Handfast-Join-Method";

  private static final String UNJOINED = UnjoinedCall.class.getName();

  private final JoinedServices services;

  /** An earlier interceptor may repeat its request, as after a gateway's 503. */
  private record UnjoinedCall(ManagedTransaction transaction, JoinCall call) {}

  JoinInterceptor(JoinedServices services) {
    this.services = services;
  }

  JoinedServices services() {
    return services;
  }

  /** Last, so that an interceptor that logs requests does not see the ticket. */
  void addLast(List<ClientHttpRequestInterceptor> interceptors) {
    interceptors.removeIf(JoinInterceptor.class::isInstance);
    interceptors.add(this);
  }

  /**
   * Returns null if the request is for no listed service. A load balancer wraps the request, to
   * replace the service's name with an instance's.
   */
  private URI listedUriOf(HttpRequest request) {
    if (services.isListed(request.getURI())) {
      return request.getURI();
    }
    return request instanceof HttpRequestWrapper wrapper ? listedUriOf(wrapper.getRequest()) : null;
  }

  @Override
  public ClientHttpResponse intercept(
      HttpRequest request, byte[] body, ClientHttpRequestExecution execution) throws IOException {
    var callFactory = WaitingCaller.callFactory(services.manager());
    URI listedUri = callFactory == null ? null : listedUriOf(request);
    if (listedUri == null) {
      return execution.execute(request, body);
    }
    ManagedTransaction transaction = services.manager().active();
    JoinCall call =
        request.getAttributes().remove(UNJOINED) instanceof UnjoinedCall earlier
                && earlier.transaction() == transaction
            ? earlier.call()
            : callFactory.apply(request.getMethod().name());
    call.headers().forEach(request.getHeaders()::set);
    request.getHeaders().set(METHOD_HEADER, request.getMethod().name());
    ClientHttpResponse response = null;
    try {
      response = new TicketSender(services, listedUri).send(request, body, execution);
      List<String> joined = response.getHeaders().getValuesAsList(JoinCall.JOINED_HEADER);
      call.responded(response.getStatusCode().value(), joined);
      if (joined.isEmpty()) {
        request.getAttributes().put(UNJOINED, new UnjoinedCall(transaction, call));
      }
      return response;
    } catch (IOException | RuntimeException e) {
      call.failed(e);
      if (response != null) {
        response.close();
      }
      throw e;
    }
  }
}
