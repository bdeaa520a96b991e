package dev.handfast.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.springframework.aop.support.AopUtils;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.support.JdbcUtils;

/** The schema, role and tenant that a wrapper sets on a connection before it gives that out. */
final class ConnectionSettings {
  private static final ThreadLocal<ConnectionSettings> RECORDING = new ThreadLocal<>();
  private static final Pattern SETTING = Pattern.compile("(?i)^\\s*(set|use)\\b|\\bset_config\\b");
  private static final Pattern BETWEEN_SETTINGS =
      Pattern.compile("(?i);|,(?=\\s*[@\\w.]+\\s*:?=)|(?=\\bset_config\\b)");
  private static final Pattern PARAMETER = Pattern.compile("\\?");
  private static final Pattern NAME =
      Pattern.compile(
          "(?i)\\s*(?:set_config\\s*\\(\\s*|set\\s+(?:session\\s+|local\\s+)?)?([@\\w.'\"`]+)");

  private final TenantVariables tenantVariables;
  private final List<String> calls = new ArrayList<>();
  private boolean hasRead;

  /** The names of the application's own variables that the wrapper has set. */
  private final Set<String> ownVariables = new TreeSet<>();

  ConnectionSettings(TenantVariables tenantVariables) {
    this.tenantVariables = tenantVariables;
  }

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
      tenantVariables.warnIfUndeclared(wrapper.getClass(), ownVariables);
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

  private void noteSql(String sql, Map<Integer, String> parameters) {
    var values = parameters.values().iterator();
    for (String setting : BETWEEN_SETTINGS.split(sql)) {
      String filled =
          PARAMETER
              .matcher(setting)
              .replaceAll(mark -> values.hasNext() ? Matcher.quoteReplacement(values.next()) : "?");
      Matcher start = NAME.matcher(filled);
      String name = start.lookingAt() ? start.group(1) : "";
      if (tenantVariables.includes(name)) {
        calls.add(filled);
      }
      if (name.contains(".") || name.startsWith("@")) {
        ownVariables.add(name);
      }
    }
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
    return (Connection) watch(Connection.class, connection, null);
  }

  private interface Watcher extends InvocationHandler {}

  private static Object watch(Class<?> type, Object target, String preparedSetting) {
    Map<Integer, String> parameters = new TreeMap<>();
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
          String setting = isSetting(name, arguments) ? String.valueOf(arguments[0]) : null;
          if (name.equals("setSchema") || name.equals("setCatalog")) {
            settings.calls.add(setting);
          } else if (name.startsWith("execute") || name.equals("addBatch")) {
            String sql = setting == null ? preparedSetting : setting;
            if (sql != null) {
              settings.noteSql(sql, parameters);
            }
          } else if (arguments != null
              && arguments.length > 1
              && arguments[0] instanceof Integer at) {
            Object value = name.equals("setNull") ? null : arguments[1];
            parameters.put(
                at,
                value instanceof Object[] || value instanceof byte[]
                    ? Arrays.deepToString(arguments)
                    : String.valueOf(value));
          }
          settings.hasRead |=
              name.equals("getSchema") || name.equals("getCatalog") || name.equals("executeQuery");
          return Statement.class.isAssignableFrom(method.getReturnType())
              ? watch(method.getReturnType(), result, setting)
              : result;
        };
    return Proxy.newProxyInstance(Watcher.class.getClassLoader(), new Class<?>[] {type}, handler);
  }
}
