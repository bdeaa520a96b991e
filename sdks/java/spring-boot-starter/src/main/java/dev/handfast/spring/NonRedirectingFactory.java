package dev.handfast.spring;

import java.io.IOException;
import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.net.HttpURLConnection;
import java.net.URI;
import java.net.http.HttpClient;
import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.function.Consumer;
import org.apache.hc.client5.http.classic.methods.HttpUriRequestBase;
import org.apache.hc.client5.http.config.Configurable;
import org.apache.hc.client5.http.config.RequestConfig;
import org.apache.hc.client5.http.protocol.HttpClientContext;
import org.apache.hc.core5.http.protocol.HttpContext;
import org.springframework.beans.BeanUtils;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpMethod;
import org.springframework.http.client.ClientHttpRequest;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.util.ReflectionUtils;

/**
 * Makes the requests of the application's factory, with its settings, but with redirects turned
 * off. Spring has no option for that in one request, so this reads the fields of Spring's requests.
 *
 * @param onUnknown gets the class of a request whose redirects cannot be turned off
 */
record NonRedirectingFactory(ClientHttpRequestFactory factory, Consumer<Class<?>> onUnknown)
    implements ClientHttpRequestFactory {
  private static final Map<HttpClient, HttpClient> JDK_COPIES =
      Collections.synchronizedMap(new WeakHashMap<>());

  @Override
  public ClientHttpRequest createRequest(URI uri, HttpMethod method) throws IOException {
    return withoutRedirects(factory.createRequest(uri, method));
  }

  private ClientHttpRequest withoutRedirects(ClientHttpRequest request) {
    // By name, because the classes are not public, and each needs a library that may be absent.
    switch (request.getClass().getName().replace("org.springframework.http.client.", "")) {
      case "SimpleClientHttpRequest" ->
          ((HttpURLConnection) read(request, "connection")).setInstanceFollowRedirects(false);
      case "HttpComponentsClientHttpRequest" -> Apache.turnOffRedirects(request);
      case "JettyClientHttpRequest" -> Jetty.turnOffRedirects(request);
      case "JdkClientHttpRequest" -> {
        HttpClient client = (HttpClient) read(request, "httpClient");
        if (client.followRedirects() != HttpClient.Redirect.NEVER) {
          return copyWith(
              request, JDK_COPIES.computeIfAbsent(client, NonRedirectingFactory::copyOf));
        }
      }
      case "ReactorClientHttpRequest" -> {
        return copyWith(request, Reactor.clientWithoutRedirects(request));
      }
      case "BufferingClientHttpRequestWrapper" -> {
        return copyWith(request, withoutRedirects((ClientHttpRequest) read(request, "request")));
      }
      default -> onUnknown.accept(request.getClass());
    }
    return request;
  }

  /** Spring 6 and 7 have other signatures for {@code addAll} and {@code remove}. */
  static void copyHeaders(HttpHeaders from, HttpHeaders to, List<String> leftOut) {
    from.forEach(
        (name, values) -> {
          if (leftOut.stream().noneMatch(name::equalsIgnoreCase)) {
            values.forEach(value -> to.add(name, value));
          }
        });
  }

  static Object read(Object owner, String field) {
    return new DirectFieldAccessor(owner).getPropertyValue(field);
  }

  /** The JDK's client has the setting only for all of its requests. */
  private static HttpClient copyOf(HttpClient client) {
    HttpClient.Builder copy =
        HttpClient.newBuilder()
            .version(client.version())
            .sslContext(client.sslContext())
            .sslParameters(client.sslParameters());
    client.authenticator().ifPresent(copy::authenticator);
    client.connectTimeout().ifPresent(copy::connectTimeout);
    client.cookieHandler().ifPresent(copy::cookieHandler);
    client.executor().ifPresent(copy::executor);
    client.proxy().ifPresent(copy::proxy);
    return copy.build();
  }

  /** The constructors differ between versions of Spring, but take each field by its own type. */
  private static ClientHttpRequest copyWith(ClientHttpRequest request, Object replacement) {
    Constructor<?> constructor =
        Collections.max(
            Arrays.asList(request.getClass().getDeclaredConstructors()),
            Comparator.comparingInt(Constructor::getParameterCount));
    Object[] arguments =
        Arrays.stream(constructor.getParameterTypes())
            .map(type -> type.isInstance(replacement) ? replacement : valueOfType(request, type))
            .toArray();
    var copy = (ClientHttpRequest) BeanUtils.instantiateClass(constructor, arguments);
    copyHeaders(request.getHeaders(), copy.getHeaders(), List.of());
    return copy;
  }

  private static Object valueOfType(ClientHttpRequest request, Class<?> type) {
    Field field = ReflectionUtils.findField(request.getClass(), null, type);
    return read(request, field.getName());
  }

  private static final class Apache {
    static void turnOffRedirects(ClientHttpRequest request) {
      var sent = (HttpUriRequestBase) read(request, "httpRequest");
      // The request's settings replace those of its context, which replace those of the client.
      RequestConfig config = sent.getConfig();
      var context = (HttpContext) read(request, "httpContext");
      if (config == null) {
        config = HttpClientContext.castOrCreate(context).getRequestConfig();
      }
      if (config == null && read(request, "httpClient") instanceof Configurable client) {
        config = client.getConfig();
      }
      var builder = config == null ? RequestConfig.custom() : RequestConfig.copy(config);
      sent.setConfig(builder.setRedirectsEnabled(false).build());
    }
  }

  private static final class Jetty {
    static void turnOffRedirects(ClientHttpRequest request) {
      ((org.eclipse.jetty.client.Request) read(request, "request")).followRedirects(false);
    }
  }

  private static final class Reactor {
    static Object clientWithoutRedirects(ClientHttpRequest request) {
      var client = (reactor.netty.http.client.HttpClient) read(request, "httpClient");
      return client.followRedirect(false);
    }
  }
}
