package dev.handfast.spring;

import static org.springframework.aop.support.AopUtils.invokeJoinpointUsingReflection;

import dev.handfast.internal.guesses.Reads;
import dev.handfast.internal.jdbc.Dialect;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.support.JdbcUtils;

/**
 * The connection of Spring's beans in a block that they have not joined. It refuses writes. Each
 * statement borrows from the pool only until it is closed, because the block may need that pool.
 */
final class ReadingConnection implements InvocationHandler {
  private static final String READ_ONLY_TRANSACTION = "25006";

  private final DataSource pool;
  // It serves all calls other than statements, most of them without the pool.
  private final Connection lazy;
  private final Set<Connection> borrowed = ConcurrentHashMap.newKeySet();

  private ReadingConnection(DataSource pool) throws SQLException {
    this.pool = pool;
    var source = new LazyConnectionDataSourceProxy();
    source.setTargetDataSource(pool);
    // Otherwise it would take a connection to find these.
    source.setDefaultAutoCommit(false);
    source.setDefaultTransactionIsolation(Connection.TRANSACTION_READ_COMMITTED);
    this.lazy = source.getConnection();
  }

  static Connection on(DataSource pool) throws SQLException {
    return (Connection) proxy(Connection.class, new ReadingConnection(pool));
  }

  private static Object proxy(Class<?> type, InvocationHandler handler) {
    ClassLoader loader = ReadingConnection.class.getClassLoader();
    return Proxy.newProxyInstance(loader, new Class<?>[] {type}, handler);
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    if (Statement.class.isAssignableFrom(method.getReturnType())) {
      return newStatement(method, args);
    } else if (method.getName().equals("close")) {
      borrowed.forEach(this::giveBack);
    }
    return invokeJoinpointUsingReflection(lazy, method, args);
  }

  private Object newStatement(Method factory, Object[] factoryArgs) throws Throwable {
    Connection connection = pool.getConnection();
    borrowed.add(connection);
    Dialect dialect;
    Object statement;
    try {
      dialect = Objects.requireNonNullElse(Dialect.find(connection), Dialect.POSTGRES);
      checkOnlyReads(factoryArgs, dialect);
      statement = invokeJoinpointUsingReflection(connection, factory, factoryArgs);
    } catch (Throwable e) {
      giveBack(connection);
      throw e;
    }
    return proxy(
        factory.getReturnType(),
        (self, method, args) -> {
          String name = method.getName();
          if (name.equals("equals")) {
            return self == args[0];
          } else if (name.startsWith("execute") || name.equals("addBatch")) {
            checkOnlyReads(args, dialect);
          }
          try {
            return invokeJoinpointUsingReflection(statement, method, args);
          } finally {
            if (name.equals("close")) {
              giveBack(connection);
            }
          }
        });
  }

  private void giveBack(Connection connection) {
    if (borrowed.remove(connection)) {
      JdbcUtils.closeConnection(connection);
    }
  }

  private static void checkOnlyReads(Object[] args, Dialect dialect) throws SQLException {
    if (args != null && args[0] instanceof String sql && !Reads.onlyReads(sql, dialect)) {
      throw new SQLException(
          "this write is not part of the block, and would commit even if that aborts: write through"
              + " the connection from `tx.join`, remove `handfast.transaction-manager=false`, or"
              + " use `hf.outsideTransaction`",
          READ_ONLY_TRANSACTION);
    }
  }
}
