package dev.handfast.spring.shop;

import dev.handfast.test.HandfastNode;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;

/** The one node and the one running application that all tests share. */
final class Shop {
  private static final String SECRET = "whsec_c2VjcmV0LW9mLXRoZS1zcHJpbmctdGVzdHM=";
  private static Shop shared;

  final TestDatabase ledger = new TestDatabase("HANDFAST_TEST_POSTGRES", 0);
  final TestDatabase notes = new TestDatabase("HANDFAST_TEST_POSTGRES", 1);
  final TestDatabase stock = new TestDatabase("HANDFAST_TEST_MYSQL", 0);
  final String url;
  final HandfastNode node;
  final NodeProxy proxy;
  ConfigurableApplicationContext context;

  private Shop() throws Exception {
    stock.observer().execute("CREATE TABLE item (id varchar(64) PRIMARY KEY, n int NOT NULL)");
    notes.observer().execute("CREATE TABLE note (id text UNIQUE DEFERRABLE INITIALLY DEFERRED)");
    int port = freePort();
    url = "http://127.0.0.1:" + port;
    node =
        HandfastNode.builder()
            .resource("ledger", ledger.nodeAddress())
            .resource("stock", stock.nodeAddress())
            .resource("shop", "service+" + url)
            .setting("resources.shop.signing_secret_env", "SIGNING_SECRET")
            .env("SIGNING_SECRET", SECRET)
            .build();
    Runtime.getRuntime().addShutdownHook(new Thread(this::stop));
    node.start();
    proxy = new NodeProxy(node.url());
    context =
        new SpringApplicationBuilder(ShopApplication.class)
            .registerShutdownHook(false)
            .properties(
                Map.<String, Object>of(
                    "server.port",
                    port,
                    "handfast.token-file",
                    "../spring-boot-starter/src/test/resources/token",
                    "NODE_URL",
                    proxy.url(),
                    "STOCK_URL",
                    url,
                    "SIGNING_SECRET",
                    SECRET,
                    "LEDGER_JDBC",
                    ledger.jdbcUrl(),
                    "STOCK_JDBC",
                    stock.jdbcUrl(),
                    "NOTES_JDBC",
                    notes.jdbcUrl()))
            // The second address gets the ticket, and does not join.
            .run("--handfast.join.services=" + url + "/stock," + url + "/stock-gateway");
  }

  static int freePort() throws IOException {
    try (var socket = new ServerSocket(0, 0, InetAddress.getLoopbackAddress())) {
      return socket.getLocalPort();
    }
  }

  private static Exception failure;

  static synchronized Shop get() {
    if (shared == null && failure == null) {
      try {
        shared = new Shop();
      } catch (Exception e) {
        failure = e;
      }
    }
    if (failure != null) {
      throw new IllegalStateException("the shop has not started", failure);
    }
    return shared;
  }

  /** Waits for the deliveries of the last transaction that has asked for a commit. */
  void settleLastCommit() {
    List<String> commits = proxy.paths.stream().filter(path -> path.endsWith(":commit")).toList();
    node.settle(commits.get(commits.size() - 1).replaceAll(".*/|:commit", ""));
  }

  private void stop() {
    if (context != null) {
      context.close();
    }
    node.close();
    try {
      ledger.close();
      notes.close();
      stock.close();
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
  }
}
