package dev.handfast.spring;

import dev.handfast.service.LocalScope;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.InfrastructureProxy;
import org.springframework.core.NativeDetector;

/**
 * Gives a managed DataSource the class of its HikariCP pool, by which applications inject it. The
 * pool itself must not be injected, because its statements would commit one by one.
 */
record PoolProxy(ManagedDataSource managed) implements MethodInterceptor {
  /** Returns the bean that takes the place of the pool. */
  static Object of(ManagedDataSource managed) {
    Class<?> type = managed.pool().getClass();
    // Another class may have final methods, and a native image can make no class.
    if (!type.getName().equals("com.zaxxer.hikari.HikariDataSource")
        || NativeDetector.inNativeImage()) {
      return managed;
    }
    var factory = new ProxyFactory(InfrastructureProxy.class, LocalScope.class);
    factory.setTarget(managed.pool());
    factory.setProxyTargetClass(true);
    factory.setOpaque(true);
    factory.addAdvice(new PoolProxy(managed));
    return factory.getProxy(PoolProxy.class.getClassLoader());
  }

  @Override
  public Object invoke(MethodInvocation call) throws Throwable {
    var method = call.getMethod();
    if (method.getDeclaringClass() == InfrastructureProxy.class) {
      return managed;
    } else if (method.getDeclaringClass() == LocalScope.class) {
      return AopUtils.invokeJoinpointUsingReflection(managed, method, call.getArguments());
    }
    return switch (method.getName()) {
      case "getConnection", "unwrap", "isWrapperFor" -> {
        var own = DataSource.class.getMethod(method.getName(), method.getParameterTypes());
        yield AopUtils.invokeJoinpointUsingReflection(managed, own, call.getArguments());
      }
      default -> call.proceed();
    };
  }
}
