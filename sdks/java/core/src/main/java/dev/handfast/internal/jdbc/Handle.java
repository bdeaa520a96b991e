package dev.handfast.internal.jdbc;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.DatabaseMetaData;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;

/**
 * Stands between the application and an object of the driver, so that no path leads around the
 * guard: not {@code getConnection}, {@code getStatement}, or an object that outlives its block.
 */
class Handle implements InvocationHandler {
  private static final Set<String> ROW_WRITES = Set.of("insertRow", "updateRow", "deleteRow");

  final Guard guard;
  final Object target;
  // The handle of the statement that has made this result, or null.
  private final Object statement;

  Handle(Guard guard, Object target, Object statement) {
    this.guard = guard;
    this.target = target;
    this.statement = statement;
  }

  static boolean isHandle(Object object) {
    return Proxy.isProxyClass(object.getClass())
        && Proxy.getInvocationHandler(object) instanceof Handle;
  }

  final <T> T as(Class<T> type) {
    return type.cast(
        Proxy.newProxyInstance(Handle.class.getClassLoader(), new Class<?>[] {type}, this));
  }

  @Override
  public final Object invoke(Object proxy, Method method, Object[] args) throws SQLException {
    return switch (method.getName()) {
      case "equals" -> proxy == args[0];
      case "hashCode" -> System.identityHashCode(proxy);
      case "toString" -> "Handfast's handle of a " + target.getClass().getName();
      case "isClosed" -> guard.isSealed() || (Boolean) forward(method, args);
      case "isWrapperFor" ->
          ((Class<?>) args[0]).isInstance(proxy)
              || (Boolean) guard.call(() -> forward(method, args));
      case "unwrap" -> ((Class<?>) args[0]).isInstance(proxy) ? proxy : unwrap(method, args);
      case "getConnection" -> guard.handle();
      default -> handle(proxy, method, args);
    };
  }

  Object handle(Object proxy, Method method, Object[] args) throws SQLException {
    String name = method.getName();
    if (name.equals("close")) {
      guard.close(target, () -> forward(method, args));
      return null;
    } else if (name.equals("getStatement")) {
      return statement;
    } else if (ROW_WRITES.contains(name)) {
      guard.checkAccess(null);
      return guard.execute(null, SqlEffect.NONE, null, () -> forward(method, args));
    }
    return wrap(proxy, guard.call(() -> forward(method, args)));
  }

  /** The driver's own API, such as COPY, works in the transaction, but the guard cannot see it. */
  private Object unwrap(Method method, Object[] args) throws SQLException {
    return guard.call(
        () -> {
          Object unwrapped = forward(method, args);
          guard.expose();
          // MySQL takes no statement while a result is being streamed.
          if (!(target instanceof ResultSet)) {
            guard.takePrecaution();
          }
          return unwrapped;
        });
  }

  /** Puts the text to send in the arguments of a call and returns it, or null if they have none. */
  final String replaceSql(Object[] args) throws SQLException {
    if (args == null || !(args[0] instanceof String text)) {
      return null;
    }
    String sql = guard.withLatestRows(text);
    args[0] = sql;
    return sql;
  }

  final Object wrap(Object maker, Object result) {
    if (result instanceof ResultSet) {
      return new Handle(guard, result, maker instanceof Statement ? maker : null)
          .as(ResultSet.class);
    }
    return result instanceof DatabaseMetaData
        ? new Handle(guard, result, null).as(DatabaseMetaData.class)
        : result;
  }

  final Object forward(Method method, Object[] args) throws SQLException {
    try {
      return method.invoke(target, args);
    } catch (InvocationTargetException e) {
      if (e.getCause() instanceof RuntimeException unchecked) {
        throw unchecked;
      } else if (e.getCause() instanceof Error error) {
        throw error;
      }
      throw e.getCause() instanceof SQLException cause ? cause : new SQLException(e.getCause());
    } catch (IllegalAccessException e) {
      throw new IllegalStateException("the methods of JDBC are public", e);
    }
  }
}
