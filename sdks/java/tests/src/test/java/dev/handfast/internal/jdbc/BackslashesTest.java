package dev.handfast.internal.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;

class BackslashesTest {
  private final List<Object> sent = new ArrayList<>();

  @Test
  void theSettingOfPostgresDecidesAnAmbiguousText() throws SQLException {
    String sql = "SELECT '\\''; ROLLBACK --'";
    execute("PostgreSQL", "on", sql);
    assertThrows(SQLException.class, () -> execute("PostgreSQL", "off", sql));
    String query = "SHOW standard_conforming_strings";
    assertEquals(List.of(query, sql, query), sent);
  }

  @Test
  void theSettingOfMysqlDecidesOnlyAnAmbiguousText() throws SQLException {
    String sql = "SELECT 'a\\'; ROLLBACK -- '";
    String harmless = "SELECT 'a\\''; SELECT 1";
    execute("MySQL", "", harmless);
    execute("MySQL", "", sql);
    assertThrows(SQLException.class, () -> execute("MySQL", "ANSI,NO_BACKSLASH_ESCAPES", sql));
    assertEquals(List.of(harmless, "SELECT @@sql_mode", sql, "SELECT @@sql_mode"), sent);
  }

  private void execute(String product, String setting, String sql) throws SQLException {
    Guard guard = new Guard(BorrowedConnection.take(mock(DataSource.class, product, setting)));
    guard.handle().createStatement().execute(sql);
  }

  private <T> T mock(Class<T> type, String product, String setting) {
    InvocationHandler handler =
        (proxy, method, args) -> {
          if (method.getName().startsWith("execute")) {
            sent.add(args[0]);
          }
          Class<?> result = method.getReturnType();
          if (result == String.class) {
            return method.getName().equals("getString") ? setting : product;
          } else if (result == boolean.class) {
            return method.getName().equals("next");
          }
          return result.isInterface() ? mock(result, product, setting) : null;
        };
    return type.cast(
        Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {type}, handler));
  }
}
