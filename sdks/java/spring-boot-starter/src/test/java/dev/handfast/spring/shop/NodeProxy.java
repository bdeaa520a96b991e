package dev.handfast.spring.shop;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;

/** Stands between the application and the node, to list requests and to lose responses. */
final class NodeProxy {
  final List<String> paths = new CopyOnWriteArrayList<>();

  /** If set, it runs in place of the response to a commit, and to each request after it. */
  volatile Runnable afterLostCommit;

  /** While it is set, no request reaches the node. */
  volatile boolean isCut;

  volatile String authorization;

  private final HttpClient client =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private final HttpServer server;
  private final String node;

  NodeProxy(String node) throws IOException {
    System.setProperty("sun.net.httpserver.nodelay", "true");
    this.node = node;
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", this::forward);
    server.setExecutor(Executors.newCachedThreadPool());
    server.start();
  }

  String url() {
    return "http://127.0.0.1:" + server.getAddress().getPort();
  }

  /** The last word of each path, such as {@code commit}. */
  List<String> verbs() {
    return paths.stream().map(path -> path.replaceAll(".*[/:]", "")).toList();
  }

  private void forward(HttpExchange exchange) throws IOException {
    try (exchange) {
      String path = exchange.getRequestURI().toString();
      // Reports and a group's requests come from threads of their own, also during later tests.
      boolean isBackground = path.endsWith(":report") || path.startsWith("/v1/groups/");
      if (!isBackground) {
        paths.add(path);
        authorization = exchange.getRequestHeaders().getFirst("Authorization");
      }
      if (isCut) {
        return;
      }
      var body = HttpRequest.BodyPublishers.ofByteArray(exchange.getRequestBody().readAllBytes());
      var request =
          HttpRequest.newBuilder(URI.create(node + path)).method(exchange.getRequestMethod(), body);
      for (String name :
          List.of("Content-Type", "Handfast-Join", "Handfast-Lease", "Handfast-Owner", "Prefer")) {
        String value = exchange.getRequestHeaders().getFirst(name);
        if (value != null) {
          request.header(name, value);
        }
      }
      var response = client.send(request.build(), HttpResponse.BodyHandlers.ofByteArray());
      Runnable loss = afterLostCommit;
      if (loss != null
          && !isBackground
          && paths.stream().anyMatch(seen -> seen.contains(":commit"))) {
        loss.run();
        return;
      }
      response
          .headers()
          .firstValue("Content-Type")
          .ifPresent(type -> exchange.getResponseHeaders().set("Content-Type", type));
      exchange.sendResponseHeaders(response.statusCode(), response.body().length);
      exchange.getResponseBody().write(response.body());
    } catch (InterruptedException e) {
      throw new IOException(e);
    }
  }
}
