package dev.handfast.internal.jdbc;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/** The application's connection: it can do everything but end the transaction. */
final class ConnectionHandle extends Handle {
  private final BorrowedConnection connection;
  private final AtomicInteger savepoints = new AtomicInteger();

  private ConnectionHandle(Guard guard, BorrowedConnection connection) {
    super(guard, connection.raw(), null);
    this.connection = connection;
  }

  static Connection create(Guard guard, BorrowedConnection connection) {
    return new ConnectionHandle(guard, connection).as(Connection.class);
  }

  @Override
  Object handle(Object proxy, Method method, Object[] args) throws SQLException {
    return switch (method.getName()) {
      // Libraries close a connection after each statement, and read-only is only a hint.
      case "close", "setReadOnly", "beginRequest", "endRequest" -> null;
      case "isValid" -> !guard.isSealed() && (Boolean) super.handle(proxy, method, args);
      case "commit", "abort" -> guard.forbid("`" + method.getName() + "()`");
      case "setAutoCommit" ->
          (Boolean) args[0] ? guard.forbid("`setAutoCommit(true)`") : guard.call(() -> null);
      case "setTransactionIsolation" -> guard.call(() -> keepIsolation((Integer) args[0]));
      case "setSavepoint" -> setSavepoint(args == null ? null : (String) args[0]);
      case "releaseSavepoint" -> send("RELEASE SAVEPOINT", args[0]);
      case "rollback" ->
          args == null ? guard.forbid("`rollback()`") : send("ROLLBACK TO SAVEPOINT", args[0]);
      case "createStatement", "prepareStatement", "prepareCall" -> newStatement(method, args);
      default -> super.handle(proxy, method, args);
    };
  }

  private Object newStatement(Method method, Object[] args) throws SQLException {
    String sql = replaceSql(args);
    Object statement = guard.callForSql(() -> forward(method, args));
    return new StatementHandle(guard, statement, sql).as(method.getReturnType());
  }

  /** MySQL would take another level without an error, and use it only for later transactions. */
  private Object keepIsolation(int level) throws SQLException {
    if (level != connection.raw().getTransactionIsolation()) {
      throw new SQLException(
          "the transaction has begun: give the isolation level to `join`", "25001");
    }
    return null;
  }

  // Savepoints go as SQL, since drivers differ: Connector/J sends nothing for a release.
  private Savepoint setSavepoint(String name) throws SQLException {
    Savepoint savepoint = new NumberedSavepoint(this, savepoints.incrementAndGet(), name);
    send("SAVEPOINT", savepoint);
    return savepoint;
  }

  private Object send(String verb, Object savepoint) throws SQLException {
    if (!(savepoint instanceof NumberedSavepoint own) || own.owner() != this) {
      return guard.forbid("a savepoint of another connection");
    }
    String sql = verb + " handfast_savepoint_" + own.number();
    return guard.execute(
        sql,
        SqlEffect.of(sql, guard.dialect()),
        null,
        () -> {
          connection.send(List.of(sql));
          return null;
        });
  }

  private record NumberedSavepoint(ConnectionHandle owner, int number, String name)
      implements Savepoint {
    @Override
    public int getSavepointId() throws SQLException {
      if (name != null) {
        throw new SQLException("this savepoint has a name, and no id");
      }
      return number;
    }

    @Override
    public String getSavepointName() throws SQLException {
      if (name == null) {
        throw new SQLException("this savepoint has an id, and no name");
      }
      return name;
    }
  }
}
