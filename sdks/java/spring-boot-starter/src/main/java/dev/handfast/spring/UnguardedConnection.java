package dev.handfast.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;

/**
 * The connection of a transaction that never becomes a branch: it only reads, or its database is of
 * another kind. Its statements are the driver's own, but its holder cannot end the transaction.
 */
final class UnguardedConnection implements InvocationHandler {
  private static final String INVALID_TRANSACTION_STATE = "25000";

  private final Connection raw;
  private volatile boolean isSealed;
  private volatile SQLException failure;

  UnguardedConnection(Connection raw) {
    this.raw = raw;
  }

  Connection handle() {
    Class<?>[] types = {Connection.class};
    return (Connection) Proxy.newProxyInstance(getClass().getClassLoader(), types, this);
  }

  /** Refuses all later calls. Returns why the transaction must not commit, or null. */
  SQLException seal() {
    isSealed = true;
    return failure;
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    return switch (method.getName()) {
      case "equals" -> proxy == args[0];
      case "hashCode" -> System.identityHashCode(proxy);
      case "toString" -> "Handfast's handle of a " + raw.getClass().getName();
      case "close", "setReadOnly", "beginRequest", "endRequest" -> null;
      case "isClosed" -> isSealed || raw.isClosed();
      case "commit", "abort" -> refuse(method);
      case "rollback" -> args == null ? refuse(method) : forward(method, args);
      case "setAutoCommit" -> (Boolean) args[0] ? refuse(method) : null;
      default -> forward(method, args);
    };
  }

  private Object refuse(Method method) throws SQLException {
    failure =
        new SQLException(
            "`%s` is not allowed here, because Spring ends this transaction"
                .formatted(method.getName()),
            INVALID_TRANSACTION_STATE);
    throw failure;
  }

  private Object forward(Method method, Object[] args) throws Throwable {
    if (isSealed) {
      throw new SQLException("the transaction has ended", INVALID_TRANSACTION_STATE);
    }
    try {
      return method.invoke(raw, args);
    } catch (InvocationTargetException e) {
      throw e.getCause();
    }
  }
}
