package dev.handfast.tests;

import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.DataSource;
import org.junit.jupiter.api.Assumptions;

/** A new database on one of the tests' servers. It is dropped when the JVM ends. */
public final class TestDatabase {
  private static final int POOL_SIZE = 8;

  private final URI server;
  private final String driver;
  private final String name;
  private final List<HikariDataSource> pools = new CopyOnWriteArrayList<>();
  private HikariDataSource pool;

  private TestDatabase(URI server, String driver, String name) {
    this.server = server;
    this.driver = driver;
    this.name = name;
  }

  /** On the first or the second PostgreSQL server. */
  public static TestDatabase postgres(int index) {
    return create(server("HANDFAST_TEST_POSTGRES", index), "postgresql");
  }

  /** On MariaDB or MySQL, through MySQL's driver. */
  public static TestDatabase mysql() {
    return create(server("HANDFAST_TEST_MYSQL", 0), "mysql");
  }

  /** The same database through another driver, such as {@code mariadb}. */
  public TestDatabase through(String otherDriver) {
    return new TestDatabase(server, otherDriver, name);
  }

  private static URI server(String variable, int index) {
    String addresses = System.getenv(variable);
    if (addresses == null && System.getenv("HANDFAST_TEST_REQUIRED") != null) {
      throw new IllegalStateException(variable + " is not set");
    }
    Assumptions.assumeTrue(addresses != null, variable + " is not set");
    return URI.create(addresses.split(",")[index]);
  }

  private static TestDatabase create(URI server, String driver) {
    String name = "java_" + UUID.randomUUID().toString().replace("-", "").substring(0, 16);
    TestDatabase admin = new TestDatabase(server, driver, server.getPath().substring(1));
    admin.execute("CREATE DATABASE " + name);
    TestDatabase made = new TestDatabase(server, driver, name);
    Runtime.getRuntime().addShutdownHook(new Thread(() -> made.drop(admin)));
    return made;
  }

  private void drop(TestDatabase admin) {
    pools.forEach(HikariDataSource::close);
    if (isPostgres()) {
      admin.execute("DROP DATABASE " + name + " WITH (FORCE)");
    } else {
      admin.execute(
          "SET lock_wait_timeout = 5, innodb_lock_wait_timeout = 5", "DROP DATABASE " + name);
    }
  }

  public boolean isPostgres() {
    return driver.equals("postgresql");
  }

  /** The address for a resource of the node. */
  public String address() {
    return server.resolve("/" + name).toString();
  }

  public String jdbcUrl() {
    String[] login = server.getRawUserInfo().split(":", 2);
    return "jdbc:%s://%s:%d/%s?user=%s%s&%s"
        .formatted(
            driver,
            server.getHost(),
            server.getPort(),
            name,
            login[0],
            login.length > 1 ? "&password=" + login[1] : "",
            switch (driver) {
              case "postgresql" -> "sslmode=disable";
              case "mysql" -> "sslMode=DISABLED&allowPublicKeyRetrieval=true";
              default -> "sslMode=disable&allowPublicKeyRetrieval=true";
            });
  }

  /** The same HikariCP pool each time. */
  public synchronized HikariDataSource pool() {
    pool = pool == null ? newPool(POOL_SIZE) : pool;
    return pool;
  }

  /** A pool that can be configured until its first use. */
  public HikariDataSource newPool(int size) {
    HikariDataSource made = new HikariDataSource();
    made.setJdbcUrl(jdbcUrl());
    made.setMaximumPoolSize(size);
    made.setMinimumIdle(0);
    pools.add(made);
    return made;
  }

  /** The driver's own DataSource, which has no pool. */
  public DataSource plain() {
    try {
      if (isPostgres()) {
        var source = new org.postgresql.ds.PGSimpleDataSource();
        source.setURL(jdbcUrl());
        return source;
      } else if (driver.equals("mysql")) {
        var source = new com.mysql.cj.jdbc.MysqlDataSource();
        source.setURL(jdbcUrl());
        return source;
      }
      return new org.mariadb.jdbc.MariaDbDataSource(jdbcUrl());
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
  }

  /** Runs statements in a new connection, where each commits alone. */
  public void execute(String... statements) {
    try (Connection connection = DriverManager.getConnection(jdbcUrl());
        Statement statement = connection.createStatement()) {
      for (String sql : statements) {
        statement.execute(sql);
      }
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
  }

  /** The first value of a query, as a new connection sees it. */
  public long number(String query) {
    try (Connection connection = DriverManager.getConnection(jdbcUrl());
        ResultSet rows = connection.createStatement().executeQuery(query)) {
      rows.next();
      return rows.getLong(1);
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
  }

  @Override
  public String toString() {
    return driver;
  }
}
