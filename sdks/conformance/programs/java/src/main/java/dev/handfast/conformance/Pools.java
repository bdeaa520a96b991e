package dev.handfast.conformance;

import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;

/** One HikariCP pool for each database. */
final class Pools {
  private static final Map<String, DataSource> POOLS = new ConcurrentHashMap<>();

  private Pools() {}

  static DataSource at(String address) {
    return POOLS.computeIfAbsent(address, Pools::open);
  }

  private static DataSource open(String address) {
    URI parts = URI.create(address);
    String[] login = parts.getUserInfo().split(":", 2);
    boolean isMysql = parts.getScheme().equals("mysql");
    HikariDataSource pool = new HikariDataSource();
    String options = isMysql ? "sslMode=disable&allowPublicKeyRetrieval=true" : "sslmode=disable";
    pool.setJdbcUrl(
        "jdbc:%s://%s:%d%s?%s"
            .formatted(
                isMysql ? "mariadb" : "postgresql",
                parts.getHost(),
                parts.getPort(),
                parts.getPath(),
                options));
    pool.setUsername(login[0]);
    pool.setPassword(login.length > 1 ? login[1] : null);
    pool.setMinimumIdle(0);
    pool.setMaximumPoolSize(16);
    return pool;
  }

  static void execute(Connection connection, List<String> statements, boolean swallowsErrors)
      throws SQLException {
    for (String sql : statements) {
      try {
        execute(connection, List.of(sql));
      } catch (SQLException e) {
        if (!swallowsErrors) {
          throw e;
        }
      }
    }
  }

  static void execute(Connection connection, List<String> statements) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      for (String sql : statements) {
        statement.execute(sql);
      }
    }
  }
}
