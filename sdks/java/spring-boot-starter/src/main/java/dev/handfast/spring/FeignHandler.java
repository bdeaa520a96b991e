package dev.handfast.spring;

import dev.handfast.JoinCall;
import feign.InvocationHandlerFactory;
import feign.InvocationHandlerFactory.MethodHandler;
import feign.Target;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.function.Function;

/** Surrounds the handler of a client's proxy, which may be that of any circuit breaker. */
final class FeignHandler implements InvocationHandler {
  private final HandfastTransactionManager manager;
  private final InvocationHandlerFactory factory;
  private final Target<?> target;
  private final Map<Method, MethodHandler> methods;
  private final InvocationHandler withoutTransaction;

  FeignHandler(
      HandfastTransactionManager manager,
      InvocationHandlerFactory factory,
      Target<?> target,
      Map<Method, MethodHandler> methods) {
    this.manager = manager;
    this.factory = factory;
    this.target = target;
    this.methods = methods;
    this.withoutTransaction = factory.create(target, methods);
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    if (method.getDeclaringClass() == Object.class && method.getName().equals("equals")) {
      return hasSameTarget(arguments[0]);
    }
    Function<String, JoinCall> callFactory = WaitingCaller.callFactory(manager);
    if (callFactory == null) {
      return withoutTransaction.invoke(proxy, method, arguments);
    }
    // Only the method handlers reach the other thread, so each invocation needs its own.
    var caller = new WaitingCaller(callFactory);
    Map<Method, MethodHandler> bound = new LinkedHashMap<>(methods);
    bound.replaceAll((declared, handler) -> values -> caller.run(() -> handler.invoke(values)));
    return caller.waitFor(() -> factory.create(target, bound).invoke(proxy, method, arguments));
  }

  /** Feign's own handlers take only a proxy with a handler of their class for equal. */
  private boolean hasSameTarget(Object other) {
    return other instanceof Proxy
        && Proxy.getInvocationHandler(other) instanceof FeignHandler handler
        && target.equals(handler.target);
  }
}
