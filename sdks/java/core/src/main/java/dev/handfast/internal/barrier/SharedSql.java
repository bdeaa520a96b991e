package dev.handfast.internal.barrier;

import dev.handfast.internal.jdbc.Dialect;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLSyntaxErrorException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Properties;
import java.util.regex.Pattern;

/** Runs the statements for barrier and fence, which all SDKs share. */
public final class SharedSql {
  private static final Properties TEXTS = load();

  private static final Pattern CREATED = Pattern.compile("CREATE \\w+ IF NOT EXISTS (\\w+)");
  // A table of a later schema in the search path counts only if the first cannot get its own.
  private static final String FIND_IN_POSTGRES =
      """
      SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
      WHERE c.oid = to_regclass(?)
      AND (n.nspname = current_schema() OR NOT has_schema_privilege(current_schema(), 'CREATE'))
      """;
  private static final String FIND_IN_MYSQL =
      "SELECT 1 FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = ?";
  private static final String POSTGRES_ACCESS_DENIED = "42501";
  private static final int MYSQL_ACCESS_DENIED = 1142;

  private final Connection connection;
  private final Dialect dialect;

  SharedSql(Connection connection, Dialect dialect) {
    this.connection = connection;
    this.dialect = dialect;
  }

  private static Properties load() {
    try (InputStream file = SharedSql.class.getResourceAsStream("sql.properties")) {
      Properties texts = new Properties();
      texts.load(Objects.requireNonNull(file, "the class path lacks Handfast's sql.properties"));
      return texts;
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  public boolean isMysql() {
    return dialect == Dialect.MYSQL;
  }

  /** Returns the statements with a name such as {@code barrier.schema}. */
  public List<String> texts(String name) {
    String prefix = (isMysql() ? "mysql." : "postgres.") + name + ".";
    List<String> texts = new ArrayList<>();
    for (int number = 1; TEXTS.containsKey(prefix + number); number++) {
      texts.add(TEXTS.getProperty(prefix + number));
    }
    if (texts.isEmpty()) {
      throw new IllegalStateException("sql.properties lacks `" + name + "`");
    }
    return texts;
  }

  /** Returns the number of rows that the statement has changed or returned. */
  public int count(String name, Object... parameters) throws SQLException {
    try (PreparedStatement statement = prepare(name, parameters)) {
      if (!statement.execute()) {
        return statement.getUpdateCount();
      }
      int count = 0;
      for (ResultSet rows = statement.getResultSet(); rows.next(); ) {
        count++;
      }
      return count;
    }
  }

  PreparedStatement prepare(String name, Object... parameters) throws SQLException {
    return prepareText(texts(name).get(0), parameters);
  }

  PreparedStatement prepareText(String text, Object... parameters) throws SQLException {
    PreparedStatement statement = connection.prepareStatement(text);
    try {
      for (int at = 0; at < parameters.length; at++) {
        statement.setObject(at + 1, parameters[at]);
      }
      return statement;
    } catch (SQLException e) {
      statement.close();
      throw e;
    }
  }

  /** Skips a CREATE whose table or index exists, because IF NOT EXISTS needs the right too. */
  public void createUnlessExists(String statement) throws SQLException {
    String name = CREATED.matcher(statement).results().findFirst().orElseThrow().group(1);
    try (var query = prepareText(isMysql() ? FIND_IN_MYSQL : FIND_IN_POSTGRES, name);
        ResultSet found = query.executeQuery()) {
      if (found.next()) {
        return;
      }
    }
    try {
      execute(statement);
    } catch (SQLException e) {
      if (!POSTGRES_ACCESS_DENIED.equals(e.getSQLState())
          && e.getErrorCode() != MYSQL_ACCESS_DENIED) {
        throw e;
      }
      String message =
          "this user cannot find or create `%s`: run the SQL from `handfast tables --for %s` in a"
              + " migration, and let this user read and write the tables (%s)";
      throw new SQLSyntaxErrorException(
          message.formatted(name, isMysql() ? "mysql" : "postgres", e.getMessage()),
          e.getSQLState(),
          e.getErrorCode(),
          e);
    }
  }

  public void execute(String text) throws SQLException {
    try (var statement = connection.createStatement()) {
      statement.execute(text);
    }
  }
}
