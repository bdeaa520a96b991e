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
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.support.JdbcUtils;

/** The schema and the variables that a wrapper sets on a connection before it gives that out. */
final class ConnectionSettings {
  private static final ThreadLocal<ConnectionSettings> RECORDING = new ThreadLocal<>();
  private static final Pattern SETTING = Pattern.compile("(?i)^\\s*(set|use)\\b|\\bset_config\\b");
  private static final Pattern NO_KEY =
      Pattern.compile("(?i)\\s*set\\s+(\\w+\\s+)?(application_name|\\w+_timeout)\\b[^;,]*;?\\s*");

  private final List<String> calls = new ArrayList<>();
  private boolean hasRead;

  Connection record(DataSource wrapper) throws SQLException {
    ConnectionSettings outer = RECORDING.get();
    RECORDING.set(this);
    try {
      Connection connection = wrapper.getConnection();
      if (ManagedDataSource.wrapperIn(wrapper, LazyConnectionDataSourceProxy.class) != null) {
        // Until it has connected, it keeps settings to itself.
        try {
          connection.createStatement().close();
        } catch (SQLException | RuntimeException e) {
          JdbcUtils.closeConnection(connection);
          throw e;
        }
      }
      return connection;
    } finally {
      RECORDING.set(outer);
    }
  }

  List<String> calls() {
    return calls;
  }

  static boolean isSetting(String method, Object[] arguments) {
    return method.equals("setSchema")
        || method.equals("setCatalog")
        || arguments != null && arguments[0] instanceof String sql && SETTING.matcher(sql).find();
  }

  /** A span's name or the time that is left may change from one call to the next. */
  private static boolean isNoKey(Object[] arguments) {
    return arguments[0] instanceof String sql && NO_KEY.matcher(sql).matches();
  }

  /** A wrapper may look first, and set nothing if the schema is right. */
  boolean keeps(ConnectionSettings earlier) {
    return calls.equals(earlier.calls) || calls.isEmpty() && hasRead;
  }

  /** Returns the connection itself unless a wrapper is being recorded. */
  static Connection watch(Connection connection) {
    if (RECORDING.get() == null
        || Proxy.isProxyClass(connection.getClass())
            && Proxy.getInvocationHandler(connection) instanceof Watcher) {
      return connection;
    }
    return (Connection) watch(Connection.class, connection, false);
  }

  private interface Watcher extends InvocationHandler {}

  private static Object watch(Class<?> type, Object target, boolean isPreparedSetting) {
    Watcher handler =
        (proxy, method, arguments) -> {
          String name = method.getName();
          if (name.equals("equals")) {
            return proxy == arguments[0];
          }
          Object result = AopUtils.invokeJoinpointUsingReflection(target, method, arguments);
          ConnectionSettings settings = RECORDING.get();
          if (settings == null) {
            return result;
          }
          boolean isSetting = isSetting(name, arguments) && !isNoKey(arguments);
          if (isSetting || isPreparedSetting && arguments != null && arguments.length > 1) {
            settings.calls.add(Arrays.deepToString(arguments));
          }
          settings.hasRead |=
              name.equals("getSchema") || name.equals("getCatalog") || name.equals("executeQuery");
          return Statement.class.isAssignableFrom(method.getReturnType())
              ? watch(method.getReturnType(), result, isSetting)
              : result;
        };
    return Proxy.newProxyInstance(Watcher.class.getClassLoader(), new Class<?>[] {type}, handler);
  }
}
