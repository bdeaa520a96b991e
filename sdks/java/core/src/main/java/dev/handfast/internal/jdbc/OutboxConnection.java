package dev.handfast.internal.jdbc;

import dev.handfast.internal.Internals;
import java.sql.Connection;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.Function;

/** Lends the connection of the application's own transaction for one statement. */
public interface OutboxConnection {
  /** Refuses if it knows that no transaction is open, and flushes an ORM before the statement. */
  void write(Consumer<Connection> statement);

  <T> T read(Function<Connection, T> query);

  static OutboxConnection of(Object db) {
    Objects.requireNonNull(db, "the connection is null");
    if (db instanceof Connection connection) {
      return new Jdbc(connection);
    } else if (Internals.hasClass("org.hibernate.Session") && HibernateConnection.accepts(db)) {
      return HibernateConnection.of(db);
    }
    throw new IllegalArgumentException(
        "withCommit cannot use a %s: give it the JDBC Connection, or Hibernate's EntityManager,"
                .formatted(db.getClass().getName())
            + " that has your transaction");
  }

  /** A plain connection. */
  record Jdbc(Connection connection) implements OutboxConnection {
    @Override
    public void write(Consumer<Connection> statement) {
      statement.accept(connection);
    }

    @Override
    public <T> T read(Function<Connection, T> query) {
      return query.apply(connection);
    }
  }
}
