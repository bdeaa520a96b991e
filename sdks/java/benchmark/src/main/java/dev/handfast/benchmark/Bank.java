package dev.handfast.benchmark;

import java.net.URI;
import java.util.UUID;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** A new database of accounts with a balance of 0, which is dropped at the end. */
final class Bank implements AutoCloseable {
  static final int ACCOUNTS = 10_000;

  private final URI server;
  private final String path = "/benchmark_" + UUID.randomUUID().toString().substring(0, 8);

  Bank(String address) {
    server = URI.create(address);
    at(server.getPath()).execute("CREATE DATABASE " + name());
    at(path).execute("CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL)");
    String rows =
        IntStream.range(0, ACCOUNTS)
            .mapToObj(id -> "(" + id + ", 0)")
            .collect(Collectors.joining(", "));
    at(path).execute("INSERT INTO account VALUES " + rows);
  }

  boolean isPostgres() {
    return server.getScheme().startsWith("postgres");
  }

  String name() {
    return path.substring(1);
  }

  String nodeAddress() {
    return server.resolve(path).toString();
  }

  String jdbcUrl() {
    return jdbcUrl(path);
  }

  private String jdbcUrl(String database) {
    String login = server.getRawUserInfo().replaceFirst(":", "&password=");
    return "jdbc:%s://%s:%d%s?user=%s%s"
        .formatted(
            isPostgres() ? "postgresql" : "mariadb",
            server.getHost(),
            server.getPort(),
            database,
            login,
            isPostgres() ? "" : "&sslMode=disable");
  }

  private JdbcTemplate at(String database) {
    return new JdbcTemplate(new DriverManagerDataSource(jdbcUrl(database)));
  }

  long total() {
    return at(path).queryForObject("SELECT sum(balance) FROM account", Long.class);
  }

  /** MariaDB does not tell the database of a prepared branch, so this counts the locked rows. */
  long prepared() {
    if (!isPostgres()) {
      String free = "SELECT id FROM account FOR UPDATE SKIP LOCKED";
      return ACCOUNTS - at(path).queryForList(free, Integer.class).size();
    }
    String query = "SELECT count(*) FROM pg_prepared_xacts WHERE database = current_database()";
    return at(path).queryForObject(query, Long.class);
  }

  @Override
  public void close() {
    at(server.getPath()).execute("DROP DATABASE " + name() + (isPostgres() ? " WITH (FORCE)" : ""));
  }
}
