package dev.handfast.internal.jdbc;

import java.lang.reflect.Method;
import java.sql.SQLException;
import java.sql.Statement;

/** Shows the guard what each execution of a statement does to the transaction. */
final class StatementHandle extends Handle {
  // It is null for a plain statement.
  private final String preparedSql;
  private final SqlEffect prepared;
  private SqlEffect batch = SqlEffect.NONE;

  StatementHandle(Guard guard, Object statement, String preparedSql) {
    super(guard, statement, null);
    this.preparedSql = preparedSql;
    this.prepared =
        preparedSql == null ? SqlEffect.NONE : SqlEffect.of(preparedSql, guard.dialect());
  }

  @Override
  Object handle(Object proxy, Method method, Object[] args) throws SQLException {
    switch (method.getName()) {
      case "execute", "executeQuery", "executeUpdate", "executeLargeUpdate" -> {
        guard.checkAccess(args != null && args[0] instanceof String sql ? sql : preparedSql);
        return execute(proxy, effectOf(args), method, args);
      }
      case "executeBatch", "executeLargeBatch" -> {
        guard.checkAccess(null);
        SqlEffect effect = batch;
        batch = SqlEffect.NONE;
        return execute(proxy, effect, method, args);
      }
      case "cancel" -> {
        // It comes from another thread, while the statement has the guard's turn.
        return guard.isSealed() ? null : forward(method, args);
      }
      case "addBatch" -> batch = batch.max(effectOf(args).amongOthers());
      case "clearBatch" -> batch = SqlEffect.NONE;
      default -> {}
    }
    // After the end, a prepared statement fails at its first parameter, and is never executed.
    if (method.getName().startsWith("set") || method.getName().equals("addBatch")) {
      return guard.callForSql(() -> forward(method, args));
    }
    return super.handle(proxy, method, args);
  }

  private SqlEffect effectOf(Object[] args) {
    return args != null && args[0] instanceof String sql
        ? SqlEffect.of(sql, guard.dialect())
        : prepared;
  }

  private Object execute(Object proxy, SqlEffect effect, Method method, Object[] args)
      throws SQLException {
    return wrap(proxy, guard.execute(effect, (Statement) target, () -> forward(method, args)));
  }
}
