package dev.handfast.spring;

import dev.handfast.JoinCall;
import dev.handfast.Transaction;
import java.io.IOException;
import java.net.URI;
import java.util.List;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.util.StringUtils;

/**
 * Sends the transaction's ticket to the services in {@code handfast.join.services}, so that they
 * join it. The starter adds this bean to each RestClient and RestTemplate that is a bean, or is
 * made from a builder that is one. Add it yourself to any other.
 */
public final class JoinInterceptor implements ClientHttpRequestInterceptor {
  private static final String UNJOINED = UnjoinedCall.class.getName();

  private final HandfastTransactionManager manager;
  private final List<URI> services;

  /** An earlier interceptor may repeat its request, as after a gateway's 503. */
  private record UnjoinedCall(Transaction transaction, JoinCall call) {}

  JoinInterceptor(HandfastTransactionManager manager, List<URI> services) {
    for (URI service : services) {
      boolean isHttp = "http".equals(service.getScheme()) || "https".equals(service.getScheme());
      if (!isHttp || service.getRawAuthority() == null || service.getRawUserInfo() != null) {
        throw new IllegalArgumentException(
            "`handfast.join.services` takes addresses such as http://ledger:8001/accounts");
      }
    }
    this.manager = manager;
    this.services = services;
  }

  @Override
  public ClientHttpResponse intercept(
      HttpRequest request, byte[] body, ClientHttpRequestExecution execution) throws IOException {
    ManagedTransaction transaction = manager.active();
    if (transaction == null || !isListed(request.getURI())) {
      return execution.execute(request, body);
    }
    Transaction global = transaction.global();
    JoinCall call =
        request.getAttributes().remove(UNJOINED) instanceof UnjoinedCall earlier
                && earlier.transaction() == global
            ? earlier.call()
            : global.call();
    call.headers().forEach(request.getHeaders()::set);
    ClientHttpResponse response = null;
    try {
      response = execution.execute(request, body);
      List<String> joined = response.getHeaders().getValuesAsList(JoinCall.JOINED_HEADER);
      call.responded(response.getStatusCode().value(), joined);
      if (joined.isEmpty()) {
        request.getAttributes().put(UNJOINED, new UnjoinedCall(global, call));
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

  private boolean isListed(URI target) {
    return services.stream()
        .anyMatch(s -> origin(s).equalsIgnoreCase(origin(target)) && isBelow(s, target));
  }

  /** It reads the authority, because URI finds no host in a name with an underscore. */
  private static String origin(URI address) {
    String usualPort = "https".equalsIgnoreCase(address.getScheme()) ? ":443$" : ":80$";
    return (address.getScheme() + "://" + address.getRawAuthority()).replaceFirst(usualPort, "");
  }

  private static boolean isBelow(URI service, URI target) {
    String prefix = StringUtils.trimTrailingCharacter(service.getPath(), '/') + "/";
    return (StringUtils.cleanPath(target.getPath()) + "/").startsWith(prefix);
  }
}
