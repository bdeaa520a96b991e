package dev.handfast.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.Callable;
import org.springframework.aop.support.AopUtils;

/**
 * A connection of the SDK, on which the commit and the rollback of Spring's manager are the SDK's.
 */
final class LentConnection implements InvocationHandler {
  private final Connection target;
  private final Callable<?> commit;
  private final Runnable rollBack;
  private boolean mayEnd;
  private Exception commitFailure;

  LentConnection(Connection target, Callable<?> commit, Runnable rollBack) {
    this.target = target;
    this.commit = commit;
    this.rollBack = rollBack;
  }

  Connection proxy() {
    Class<?>[] types = {Connection.class};
    return (Connection) Proxy.newProxyInstance(getClass().getClassLoader(), types, this);
  }

  /** Until now, a commit or a rollback was the application's, which the target refuses. */
  void allowEnd() {
    mayEnd = true;
  }

  /** Returns null unless the SDK's commit has thrown. */
  Exception commitFailure() {
    return commitFailure;
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    switch (method.getName()) {
      case "equals" -> {
        return proxy == args[0];
      }
      case "close" -> {}
      case "commit" -> commit();
      case "rollback" -> {
        if (!mayEnd || args != null) {
          return AopUtils.invokeJoinpointUsingReflection(target, method, args);
        }
        rollBack.run();
      }
      default -> {
        return AopUtils.invokeJoinpointUsingReflection(target, method, args);
      }
    }
    return null;
  }

  private void commit() throws SQLException {
    if (!mayEnd) {
      target.commit();
      return;
    }
    try {
      commit.call();
    } catch (Exception e) {
      commitFailure = e;
      rollBack.run();
      throw new SQLException("the commit has failed", e);
    }
  }
}
