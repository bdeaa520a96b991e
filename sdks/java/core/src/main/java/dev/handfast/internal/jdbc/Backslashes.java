package dev.handfast.internal.jdbc;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/**
 * {@code standard_conforming_strings = off} and {@code NO_BACKSLASH_ESCAPES} invert what a
 * backslash does to a quote, so the server may find statements in what is a string by default.
 */
final class Backslashes {
  private Backslashes() {}

  /** Takes the inverted reading only for a text that cannot be meant for the default setting. */
  static SqlEffect effectByText(String sql, Dialect dialect, SqlEffect usual) {
    SqlEffect other = stricterReading(sql, dialect, usual);
    return other.kind() != usual.kind() && isMalformed(sql, dialect) ? other : usual;
  }

  /** Asks for the server's setting if only that can decide. */
  static SqlEffect effectAtServer(String sql, BorrowedConnection connection, SqlEffect usual)
      throws SQLException {
    SqlEffect other = stricterReading(sql, connection.dialect(), usual);
    return other.kind() != usual.kind() && isInverted(connection) ? other : usual;
  }

  /** It lifts no refusal: MySQL and PgJDBC can run the statements before a malformed one. */
  private static SqlEffect stricterReading(String sql, Dialect dialect, SqlEffect usual) {
    // Of single statements, only MySQL's SET is judged by more than its first words.
    if (sql.indexOf('\\') < 0 || (usual.kind() != SqlEffect.Kind.OPAQUE && sql.indexOf(';') < 0)) {
      return usual;
    }
    return usual.max(SqlEffect.ofTokens(new Lexer(sql, dialect, true), dialect));
  }

  private static boolean isMalformed(String sql, Dialect dialect) {
    String last = "";
    // An open quote or comment swallows the added semicolon.
    for (Lexer tokens = new Lexer(sql + "\n;", dialect); tokens.hasMore(); ) {
      last = tokens.next();
      // MySQL allows a backslash outside quotes, in \N.
      if (last.equals("\\") && dialect == Dialect.POSTGRES) {
        return true;
      }
    }
    return !last.equals(";");
  }

  private static boolean isInverted(BorrowedConnection connection) throws SQLException {
    boolean isPostgres = connection.dialect() == Dialect.POSTGRES;
    // Unlike a query, SHOW takes no snapshot.
    String query = isPostgres ? "SHOW standard_conforming_strings" : "SELECT @@sql_mode";
    try (Statement statement = connection.forOwnSql().createStatement();
        ResultSet rows = statement.executeQuery(query)) {
      return rows.next() && rows.getString(1).contains(isPostgres ? "off" : "NO_BACKSLASH_ESCAPES");
    }
  }
}
