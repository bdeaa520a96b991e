package dev.handfast.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.springframework.aop.support.AopUtils;

/** The schema and the variables that a wrapper sets on a connection before it gives that out. */
final class ConnectionSettings {
  private static final ThreadLocal<ConnectionSettings> RECORDING = new ThreadLocal<>();
  private static final Pattern SETTING = Pattern.compile("(?i)^\\s*(set|use)\\b|\\bset_config\\b");

  private final List<String> calls = new ArrayList<>();
  private boolean hasRead;

  Connection record(DataSource wrapper) throws SQLException {
    ConnectionSettings outer = RECORDING.get();
    RECORDING.set(this);
    try {
      return wrapper.getConnection();
    } finally {
      RECORDING.set(outer);
    }
  }

  /** A wrapper may look first, and set nothing if the schema is right. */
  boolean keeps(ConnectionSettings earlier) {
    return calls.equals(earlier.calls) || calls.isEmpty() && hasRead;
  }

  /** Returns the connection itself unless a wrapper is being recorded. */
  static Connection watch(Connection connection) {
    ConnectionSettings settings = RECORDING.get();
    return settings == null
        ? connection
        : (Connection) settings.watch(Connection.class, connection, false);
  }

  private Object watch(Class<?> type, Object target, boolean isPreparedSetting) {
    InvocationHandler handler =
        (proxy, method, arguments) -> {
          String name = method.getName();
          if (name.equals("equals")) {
            return proxy == arguments[0];
          }
          Object result = AopUtils.invokeJoinpointUsingReflection(target, method, arguments);
          if (RECORDING.get() != this) {
            return result;
          }
          boolean isSetting =
              name.equals("setSchema")
                  || name.equals("setCatalog")
                  || arguments != null
                      && arguments[0] instanceof String sql
                      && SETTING.matcher(sql).find();
          if (isSetting || isPreparedSetting && arguments != null && arguments.length > 1) {
            calls.add(Arrays.deepToString(arguments));
          }
          hasRead |=
              name.equals("getSchema") || name.equals("getCatalog") || name.equals("executeQuery");
          return Statement.class.isAssignableFrom(method.getReturnType())
              ? watch(method.getReturnType(), result, isSetting)
              : result;
        };
    return Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {type}, handler);
  }
}
