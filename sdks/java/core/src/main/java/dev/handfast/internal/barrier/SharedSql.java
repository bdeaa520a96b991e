package dev.handfast.internal.barrier;

import dev.handfast.internal.jdbc.Dialect;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Properties;

/** Runs the statements for barrier and fence, which all SDKs share. */
public final class SharedSql {
  private static final Properties TEXTS = load();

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

  public void execute(String text) throws SQLException {
    try (var statement = connection.createStatement()) {
      statement.execute(text);
    }
  }
}
