package dev.handfast.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.sql.DataSource;
import org.springframework.aop.support.AopUtils;
import org.springframework.jdbc.support.JdbcUtils;

/**
 * Gives a wrapper connections that hold its settings back, so that these show its key without a
 * database. Any other call connects, outside the transaction, and sends them first.
 */
final class DryRun implements AutoCloseable {
  private static final ThreadLocal<DryRun> RUNNING = new ThreadLocal<>();

  private final Map<DataSource, Connection> connections = new IdentityHashMap<>();
  private final List<Connection> borrowed = new ArrayList<>();
  private final List<DeferredCall> deferred = new ArrayList<>();
  private boolean hasConnected;

  private interface DeferredCall {
    void run() throws Throwable;
  }

  DryRun() {
    RUNNING.set(this);
  }

  /** Returns null unless this thread is in one. */
  static DryRun current() {
    return RUNNING.get();
  }

  /** Whether the wrapper has needed a database, or has got its connection elsewhere. */
  boolean hasUsedDatabase() {
    return hasConnected || connections.isEmpty();
  }

  Set<DataSource> pools() {
    return connections.keySet();
  }

  Connection connection(DataSource pool) {
    return connections.computeIfAbsent(pool, this::defer);
  }

  private Connection defer(DataSource pool) {
    var handler = new DeferringHandler(false);
    deferred.add(
        () -> {
          RUNNING.remove();
          try {
            Connection connection = pool.getConnection();
            borrowed.add(connection);
            handler.target = connection;
          } finally {
            RUNNING.set(this);
          }
        });
    return ConnectionSettings.watch((Connection) handler.proxy(Connection.class));
  }

  @Override
  public void close() {
    RUNNING.remove();
    borrowed.forEach(JdbcUtils::closeConnection);
  }

  private final class DeferringHandler implements InvocationHandler {
    private final boolean isPreparedSetting;
    private Object target;

    DeferringHandler(boolean isPreparedSetting) {
      this.isPreparedSetting = isPreparedSetting;
    }

    Object proxy(Class<?> type) {
      return Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {type}, this);
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
      if (method.getDeclaringClass() == Object.class) {
        return method.invoke(this, arguments);
      } else if (proxy instanceof Connection && method.getName().equals("close")) {
        return null;
      }
      Object reply = hasConnected ? null : reply(method, arguments);
      if (reply != null) {
        return reply;
      }
      hasConnected = true;
      while (!deferred.isEmpty()) {
        deferred.remove(0).run();
      }
      return send(method, arguments);
    }

    /** Returns null if only a database can reply. A void method's reply is ignored. */
    private Object reply(Method method, Object[] arguments) {
      String name = method.getName();
      Class<?> type = method.getReturnType();
      boolean isSetting =
          ConnectionSettings.isSetting(name, arguments)
              || isPreparedSetting && name.startsWith("execute");
      if (name.equals("createStatement") || isSetting && type.isInterface()) {
        var child = new DeferringHandler(isSetting);
        deferred.add(() -> child.target = send(method, arguments));
        return child.proxy(type);
      }
      Object reply =
          switch (name) {
            case "getSchema", "getCatalog" -> "";
            case "getAutoCommit" -> true;
            case "isClosed", "close" -> false;
            case "execute" -> isSetting ? false : null;
            case "executeUpdate" -> isSetting ? 0 : null;
            default -> type == void.class && name.startsWith("set") ? true : null;
          };
      if (reply != null) {
        deferred.add(() -> send(method, arguments));
      }
      return reply;
    }

    private Object send(Method method, Object[] arguments) throws Throwable {
      return AopUtils.invokeJoinpointUsingReflection(target, method, arguments);
    }
  }
}
