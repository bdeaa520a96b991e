package dev.handfast.spring;

import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.support.RestClientHttpServiceGroupConfigurer;
import org.springframework.web.service.invoker.HttpExchangeAdapter;
import org.springframework.web.service.invoker.HttpRequestValues;

/**
 * Lets the clients of {@code @ImportHttpServices} join. Spring Cloud puts a circuit breaker around
 * each, so one configurer runs before Spring Cloud's, and one after it.
 *
 * @param isOuter whether this is the later one, whose decorator runs on the caller's thread
 */
record HttpServiceConfigurer(JoinInterceptor interceptor, boolean isOuter)
    implements RestClientHttpServiceGroupConfigurer {
  private static final String CALLER = WaitingCaller.class.getName();

  @Override
  public int getOrder() {
    return isOuter ? LOWEST_PRECEDENCE : HIGHEST_PRECEDENCE;
  }

  @Override
  public void configureGroups(Groups<RestClient.Builder> groups) {
    if (interceptor.services().addresses().isEmpty()) {
      return;
    }
    groups.forEachGroup(
        (group, client, proxies) -> {
          proxies.exchangeAdapterDecorator(this::decorate);
          if (isOuter) {
            client.requestInterceptors(interceptor::addLast);
            proxies.httpRequestValuesProcessor(
                (method, parameters, arguments, request) -> addCaller(request));
          }
        });
  }

  private void addCaller(HttpRequestValues.Builder request) {
    var callFactory = WaitingCaller.callFactory(interceptor.services().manager());
    if (callFactory != null) {
      request.addAttribute(CALLER, new WaitingCaller(callFactory));
    }
  }

  private HttpExchangeAdapter decorate(HttpExchangeAdapter adapter) {
    var proxies = new ProxyFactory(adapter);
    proxies.addAdvice((MethodInterceptor) this::exchange);
    return (HttpExchangeAdapter) proxies.getProxy();
  }

  private Object exchange(MethodInvocation exchange) throws Throwable {
    Object[] arguments = exchange.getArguments();
    if (arguments.length > 0
        && arguments[0] instanceof HttpRequestValues request
        && request.getAttributes().get(CALLER) instanceof WaitingCaller caller) {
      return isOuter ? caller.waitFor(exchange::proceed) : caller.run(exchange::proceed);
    }
    return exchange.proceed();
  }
}
