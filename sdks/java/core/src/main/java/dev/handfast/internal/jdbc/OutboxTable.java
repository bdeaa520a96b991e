package dev.handfast.internal.jdbc;

import dev.handfast.OutboxTableException;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;

/** The statements on the table {@code handfast_outbox}, which are the same in all databases. */
public final class OutboxTable {
  private static final String INSERT = "INSERT INTO handfast_outbox (request) VALUES (?)";
  private static final String SELECT = "SELECT request FROM handfast_outbox ORDER BY number";
  // That of PostgreSQL, and that of MariaDB and MySQL.
  private static final Set<String> MISSING_TABLE_STATES = Set.of("42P01", "42S02");
  // Null without PostgreSQL's driver.
  private static final Method SET_PREPARE_THRESHOLD = findSetPrepareThreshold();

  private OutboxTable() {}

  public static void insert(Connection connection, String request) {
    try {
      if (connection.getAutoCommit()) {
        throw new IllegalStateException(
            "withCommit needs a transaction, and the connection has autocommit on: call"
                + " setAutoCommit(false) before your first statement");
      }
      try (PreparedStatement statement = connection.prepareStatement(INSERT)) {
        keepUnnamed(statement);
        statement.setString(1, request);
        statement.executeUpdate();
      }
    } catch (SQLException e) {
      throw failure("write to", e);
    }
  }

  public static List<String> selectRequests(Connection connection) {
    try (Statement statement = connection.createStatement();
        ResultSet rows = statement.executeQuery(SELECT)) {
      List<String> requests = new ArrayList<>();
      while (rows.next()) {
        requests.add(rows.getString(1));
      }
      return requests;
    } catch (SQLException e) {
      throw failure("read", e);
    }
  }

  private static OutboxTableException failure(String verb, SQLException cause) {
    String why =
        MISSING_TABLE_STATES.contains(String.valueOf(cause.getSQLState()))
            ? "it does not exist: add the SQL from `handfast outbox schema` to your migrations"
            : cause.getMessage();
    return new OutboxTableException(
        "cannot " + verb + " the table `handfast_outbox`: " + why, cause);
  }

  /** PostgreSQL's driver names a statement at its fifth use, which some poolers do not pass. */
  private static void keepUnnamed(PreparedStatement statement) throws SQLException {
    // To unwrap a guarded statement would make its transaction take precautions.
    if (SET_PREPARE_THRESHOLD == null || Handle.isHandle(statement)) {
      return;
    }
    Class<?> driverType = SET_PREPARE_THRESHOLD.getDeclaringClass();
    if (statement.isWrapperFor(driverType)) {
      try {
        SET_PREPARE_THRESHOLD.invoke(statement.unwrap(driverType), 0);
      } catch (ReflectiveOperationException e) {
        throw new SQLException("the driver has refused `setPrepareThreshold`", e);
      }
    }
  }

  private static Method findSetPrepareThreshold() {
    try {
      return Class.forName("org.postgresql.PGStatement")
          .getMethod("setPrepareThreshold", int.class);
    } catch (ReflectiveOperationException e) {
      return null;
    }
  }
}
