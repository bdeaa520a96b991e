package dev.handfast.internal.jdbc;

import java.sql.Connection;
import java.sql.SQLException;

/** A kind of database. MYSQL includes MariaDB. */
public enum Dialect {
  POSTGRES,
  MYSQL;

  public static Dialect of(Connection connection) throws SQLException {
    Dialect dialect = find(connection);
    if (dialect == null) {
      throw new SQLException(
          "Handfast needs PostgreSQL, MariaDB or MySQL, and this is "
              + connection.getMetaData().getDatabaseProductName());
    }
    return dialect;
  }

  /** Returns null for any other kind of database. */
  public static Dialect find(Connection connection) throws SQLException {
    return switch (connection.getMetaData().getDatabaseProductName()) {
      case "PostgreSQL" -> POSTGRES;
      case "MySQL", "MariaDB" -> MYSQL;
      default -> null;
    };
  }
}
