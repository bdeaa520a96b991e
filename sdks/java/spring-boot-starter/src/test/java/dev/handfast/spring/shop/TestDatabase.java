package dev.handfast.spring.shop;

import java.net.URI;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.Objects;
import java.util.UUID;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** A new database on one of the test servers, with a connection that the application never sees. */
public final class TestDatabase implements AutoCloseable {
  private final URI server;
  private final String name = "spring_" + UUID.randomUUID().toString().substring(0, 8);
  private final Connection admin;
  private final String driver;
  private final SingleConnectionDataSource observer;

  public TestDatabase(String variable, int index) throws SQLException {
    String list = Objects.requireNonNull(System.getenv(variable), variable + " is not set");
    server = URI.create(list.split(",")[index]);
    boolean isPostgres = server.getScheme().startsWith("postgres");
    admin = DriverManager.getConnection(url(isPostgres ? "postgresql" : "mysql", server.getPath()));
    boolean isMariadb = admin.getMetaData().getDatabaseProductVersion().contains("MariaDB");
    driver = isPostgres ? "postgresql" : isMariadb ? "mariadb" : "mysql";
    admin.createStatement().execute("CREATE DATABASE " + name);
    observer = new SingleConnectionDataSource(jdbcUrl(), true);
  }

  private String url(String driver, String path) {
    String login = server.getRawUserInfo().replaceFirst(":", "&password=");
    String options = driver.equals("mariadb") ? "&sslMode=disable" : "";
    return "jdbc:%s://%s:%d%s?user=%s%s"
        .formatted(driver, server.getHost(), server.getPort(), path, login, options);
  }

  public String jdbcUrl() {
    return url(driver, "/" + name);
  }

  public String nodeAddress() {
    return server.resolve("/" + name).toString();
  }

  public JdbcTemplate observer() {
    return new JdbcTemplate(observer);
  }

  @Override
  public void close() throws SQLException {
    observer.destroy();
    try (admin) {
      String force = driver.equals("postgresql") ? " WITH (FORCE)" : "";
      admin.createStatement().execute("DROP DATABASE " + name + force);
    }
  }
}
