package dev.handfast.internal.jdbc;

import java.lang.reflect.Method;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;

/** Shows the guard what each execution of a statement does to the transaction. */
final class StatementHandle extends Handle {
  // It is null for a plain statement.
  private final String preparedSql;
  private final SqlEffect prepared;
  private final List<String> batchTexts = new ArrayList<>();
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
        String text = replaceSql(args);
        String sql = text == null ? preparedSql : text;
        guard.checkAccess(sql);
        return execute(proxy, sql, effectOf(args), method, args);
      }
      case "executeBatch", "executeLargeBatch" -> {
        guard.checkAccess(null);
        SqlEffect effect = batch;
        batch = SqlEffect.NONE;
        String sql = preparedSql == null ? String.join("\n;", batchTexts) : preparedSql;
        batchTexts.clear();
        return execute(proxy, sql, effect, method, args);
      }
      case "cancel" -> {
        // It comes from another thread, while the statement has the guard's turn.
        return guard.isSealed() ? null : forward(method, args);
      }
      case "addBatch" -> {
        batch = batch.max(effectOf(args).amongOthers());
        if (args != null) {
          batchTexts.add((String) args[0]);
        }
      }
      case "clearBatch" -> {
        batch = SqlEffect.NONE;
        batchTexts.clear();
      }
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

  private Object execute(Object proxy, String sql, SqlEffect effect, Method method, Object[] args)
      throws SQLException {
    return wrap(proxy, guard.execute(sql, effect, (Statement) target, () -> forward(method, args)));
  }
}
