package dev.handfast.tests.sagas;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpServer;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.JdkHandler;
import dev.handfast.service.Service;
import dev.handfast.test.HandfastNode;
import dev.handfast.tests.TestDatabase;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.logging.Level;
import java.util.logging.Logger;

/** The node, the databases and the HTTP server that the tests of this package share. */
final class Stage {
  static final String SECRET = "0123456789abcdef";
  static final Service SERVICE = Service.signed(SECRET);
  static final HttpServer SERVER = startServer();

  /** The last message of each gid. */
  static final Map<String, String> MAIL = new ConcurrentHashMap<>();

  static final HandfastNode NODE =
      HandfastNode.builder()
          .resource("shop", serviceAt(""))
          .resource("mailer", serviceAt("/mail"))
          .setting("resources.shop.signing_secret_env", "SECRET")
          .env("SECRET", SECRET)
          .build();

  // Many handlers here fail on purpose. The field keeps the logger, and so its level.
  private static final Logger LOG = Logger.getLogger("dev.handfast");

  private static List<TestDatabase> databases;

  static {
    LOG.setLevel(Level.OFF);
    Runtime.getRuntime().addShutdownHook(new Thread(NODE::close));
    Handler mailer =
        Service.unsigned()
            .withoutBarrier(
                call -> {
                  MAIL.put(call.gid(), new String(call.body(), UTF_8));
                  return new Handler.Response(200, Map.of(), new byte[0]);
                });
    SERVER.createContext("/mail", new JdkHandler(mailer));
  }

  private Stage() {}

  private static HttpServer startServer() {
    try {
      HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
      server.setExecutor(Executors.newCachedThreadPool());
      server.start();
      return server;
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  static String serviceAt(String path) {
    return "service+http://127.0.0.1:" + SERVER.getAddress().getPort() + path;
  }

  /** PostgreSQL, and MariaDB or MySQL through both drivers. */
  static synchronized List<TestDatabase> databases() throws SQLException {
    if (databases == null) {
      TestDatabase mysql = TestDatabase.mysql();
      List<TestDatabase> all = List.of(TestDatabase.postgres(0), mysql, mysql.through("mariadb"));
      for (TestDatabase database : all) {
        database.execute(
            "CREATE TABLE IF NOT EXISTS account (id varchar(64) PRIMARY KEY, balance bigint)");
        Database.of(database.pool()).install();
      }
      databases = all;
    }
    return databases;
  }

  static TestDatabase postgres() throws SQLException {
    return databases().get(0);
  }

  static String newName() {
    return "n" + UUID.randomUUID().toString().substring(24);
  }

  static int open(Connection db, String account) throws SQLException {
    try (var insert = db.prepareStatement("INSERT INTO account VALUES (?, 0)")) {
      insert.setString(1, account);
      return insert.executeUpdate();
    }
  }

  /** Counts the accounts whose names begin like this. */
  static long accounts(TestDatabase database, String prefix) {
    return database.number("SELECT count(*) FROM account WHERE id LIKE '" + prefix + "%'");
  }
}
