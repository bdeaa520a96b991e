package dev.handfast.spring.cloud;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.spring.cloud.CloudApplication.Depot;
import dev.handfast.spring.cloud.CloudApplication.DepotExchange;
import dev.handfast.spring.cloud.CloudApplication.IndirectDepot;
import dev.handfast.spring.cloud.CloudApplication.Sales;
import dev.handfast.spring.cloud.CloudApplication.SoldOut;
import dev.handfast.spring.cloud.CloudApplication.Stranger;
import dev.handfast.test.HandfastNode;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.UUID;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestTemplate;

/** Runs docs/how-to/spring-cloud.md with the load balancer, OpenFeign and Resilience4j. */
@Timeout(120)
class SpringCloudTest {
  private static final URI SERVER =
      URI.create(System.getenv("HANDFAST_TEST_POSTGRES").split(",")[0]);
  private static final String DATABASE = "cloud_" + UUID.randomUUID().toString().substring(0, 8);
  private static final JdbcTemplate ADMIN =
      new JdbcTemplate(new DriverManagerDataSource(jdbcUrl(SERVER.getPath())));
  private static HandfastNode node;
  private static ConfigurableApplicationContext beans;

  private final JdbcTemplate db = beans.getBean(JdbcTemplate.class);
  private final TransactionTemplate transaction = beans.getBean(TransactionTemplate.class);
  private final RestClient http = beans.getBean(RestClient.Builder.class).build();
  private final Depot depot = beans.getBean(Depot.class);
  private final Sales sales = beans.getBean(Sales.class);
  private final String item = UUID.randomUUID().toString();

  private static String jdbcUrl(String path) {
    String login = SERVER.getRawUserInfo().replaceFirst(":", "&password=");
    return "jdbc:postgresql://%s:%d%s?user=%s"
        .formatted(SERVER.getHost(), SERVER.getPort(), path, login);
  }

  private static int freePort() throws IOException {
    try (var socket = new ServerSocket(0, 0, InetAddress.getLoopbackAddress())) {
      return socket.getLocalPort();
    }
  }

  @BeforeAll
  static void start() throws Exception {
    ADMIN.execute("CREATE DATABASE " + DATABASE);
    node = HandfastNode.builder().resource("db", SERVER.resolve("/" + DATABASE).toString()).build();
    node.start();
    beans =
        SpringApplication.run(
            CloudApplication.class,
            "--server.port=" + freePort(),
            "--NODE_URL=" + node.url(),
            "--RESOURCE=db",
            "--spring.datasource.url=" + jdbcUrl("/" + DATABASE));
    JdbcTemplate db = beans.getBean(JdbcTemplate.class);
    db.execute("CREATE TABLE sale (item text); CREATE TABLE item (id text PRIMARY KEY, n int)");
  }

  @AfterAll
  static void stop() {
    if (beans != null) {
      awaitTheEndOfAllBranches();
      beans.close();
    }
    if (node != null) {
      node.close();
    }
    ADMIN.execute("DROP DATABASE " + DATABASE + " WITH (FORCE)");
  }

  /** A prepared branch keeps the database from being dropped, even if it has locked no item. */
  private static void awaitTheEndOfAllBranches() {
    beans
        .getBean(JdbcTemplate.class)
        .execute(
            """
            SET LOCAL statement_timeout = '60s';
            DO $$ BEGIN
              WHILE EXISTS (SELECT FROM pg_prepared_xacts WHERE database = current_database()) LOOP
                PERFORM pg_sleep(0.01);
              END LOOP;
            END $$\
            """);
  }

  @BeforeEach
  void addItem() {
    db.update("INSERT INTO item VALUES (?, 10)", item);
  }

  /** The lock makes it wait for the node's rollback. */
  private void assertBooks(int sold, int left) {
    assertEquals(
        List.of(left, sold),
        List.of(
            db.queryForObject("SELECT n FROM item WHERE id = ? FOR UPDATE", Integer.class, item),
            db.queryForObject("SELECT count(*) FROM sale WHERE item = ?", Integer.class, item)));
  }

  private void sellAndRollBack(Supplier<String> take) {
    transaction.executeWithoutResult(
        status -> {
          sell(take);
          status.setRollbackOnly();
        });
  }

  private void sell(Supplier<String> take) {
    db.update("INSERT INTO sale VALUES (?)", item);
    assertEquals("taken", take.get());
  }

  private void assertJoins(Supplier<String> take) {
    sellAndRollBack(take);
    assertBooks(0, 10);
    transaction.executeWithoutResult(status -> sell(take));
    assertBooks(1, 9);
    // Without a transaction, the call commits alone.
    take.get();
    assertBooks(1, 8);
  }

  @Test
  void aLoadBalancedRestClientJoins() {
    assertJoins(
        () ->
            http.post().uri("http://depot/stock/{item}/take", item).retrieve().body(String.class));
  }

  @Test
  @SuppressWarnings({"deprecation", "removal"})
  void aLoadBalancedRestTemplateJoins() {
    RestTemplate template = beans.getBean(RestTemplate.class);
    String url = "http://depot/stock/{item}/take";
    assertJoins(() -> template.postForObject(url, null, String.class, item));
  }

  @Test
  void anImportedHttpServiceJoins() {
    assertJoins(() -> beans.getBean(DepotExchange.class).take(item));
  }

  @Test
  void feignJoinsFromTheCircuitBreakersThread() {
    assertJoins(() -> depot.take(item));
  }

  @Test
  void aDefaultMethodOfAFeignClientJoins() {
    assertJoins(() -> beans.getBean(IndirectDepot.class).takeIndirectly(item));
  }

  @Test
  void aFeignClientEqualsItself() {
    assertTrue(depot.equals(depot));
    assertNotEquals(depot, beans.getBean(Stranger.class));
  }

  @Test
  void anUnlistedNameGetsNoTicket() {
    String url = "http://stranger/stock/{item}/take";
    sellAndRollBack(() -> http.post().uri(url, item).retrieve().body(String.class));
    sellAndRollBack(() -> beans.getBean(Stranger.class).take(item));
    assertBooks(0, 8);
  }

  @Test
  void theLastItemIsSoldOnce() {
    db.update("UPDATE item SET n = 1 WHERE id = ?", item);
    sales.sell(item);
    assertEquals("sold out", transaction.execute(status -> depot.take(item)));
    assertThrows(SoldOut.class, () -> sales.sell(item));
    assertBooks(1, 0);
  }

  @Test
  void twoCallsForOneRowNameTheDeadlockAndItsCure() {
    var failure =
        assertThrows(
            UnexpectedRollbackException.class,
            () -> transaction.execute(status -> depot.take(item) + depot.take(item)));
    assertTrue(failure.getMessage().contains("own_deadlock"), failure.getMessage());
    assertTrue(failure.getMessage().contains("in one call"), failure.getMessage());
    assertBooks(0, 10);
  }

  @Test
  void eachExampleIsInTheseSources() throws IOException {
    var sources = new StringBuilder();
    try (var files = Files.walk(Path.of("src/test"))) {
      for (Path file : files.filter(Files::isRegularFile).toList()) {
        sources.append(Files.readString(file).replaceAll("\\s", ""));
      }
    }
    String page = Files.readString(Path.of("../../../docs/how-to/spring-cloud.md"));
    var examples =
        Pattern.compile("(?s)```(?:java|properties)\n(.*?)```").matcher(page).results().toList();
    assertFalse(examples.isEmpty());
    for (var example : examples) {
      for (String part : example.group(1).split("\n\n")) {
        assertTrue(sources.indexOf(part.replaceAll("\\s", "")) >= 0, part);
      }
    }
  }
}
