package dev.handfast.spring;

import dev.handfast.Handfast;
import dev.handfast.idempotency.IdempotencyFilter;
import dev.handfast.idempotency.KeyRule;
import dev.handfast.idempotency.UserResolver;
import jakarta.servlet.DispatcherType;
import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Puts the filter for idempotency keys in front of the controllers. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
final class IdempotencyConfiguration {
  // Spring Security's classes may be there for other uses, and then no request has a principal.
  private static final String SECURITY_FILTER = "springSecurityFilterChain";

  @Bean
  @ConditionalOnProperty("handfast.idempotency.service")
  static FilterRegistrationBean<Filter> handfastIdempotencyFilter(
      BeanFactory beans, HandfastProperties properties) {
    Filter keys = newFilter(beans, properties.idempotency());
    // The node's own calls have keys too, and its retry after a 500 must run again.
    Filter filter =
        (request, response, chain) -> {
          if (HandlerRoutes.serves((HttpServletRequest) request)) {
            chain.doFilter(request, response);
          } else {
            keys.doFilter(request, response, chain);
          }
        };
    var registration = new FilterRegistrationBean<>(filter);
    registration.setName("handfastIdempotencyFilter");
    registration.setDispatcherTypes(DispatcherType.REQUEST, DispatcherType.ASYNC);
    // After Spring Security, and before the filter that joins a caller's transaction.
    registration.setOrder(0);
    return registration;
  }

  private static Filter newFilter(BeanFactory beans, HandfastProperties.Idempotency settings) {
    var rules = beans.getBeanProvider(KeyRule.class).orderedStream().toList();
    var filter = new IdempotencyFilter(beans.getBean(Handfast.class), settings.service(), rules);
    if (!settings.caller().isEmpty()) {
      filter = filter.caller(settings.caller().toArray(String[]::new));
    }
    UserResolver user = beans.getBeanProvider(UserResolver.class).getIfAvailable();
    if (user != null) {
      filter = filter.user(user);
    } else if (beans.containsBean(SECURITY_FILTER)) {
      filter = filter.principal();
    }
    try {
      filter.init(null);
    } catch (IllegalStateException e) {
      throw new IllegalStateException(
          "The filter for idempotency keys cannot tell callers apart: use Spring Security or"
              + " declare a UserResolver bean, name headers in `handfast.idempotency.caller`, or"
              + " set that to `nobody` to share all keys",
          e);
    }
    return filter;
  }

  /** A rule without a filter would silently let each retry run again. */
  @Bean
  static SmartInitializingSingleton handfastKeyRuleCheck(
      BeanFactory beans, ObjectProvider<KeyRule> rules) {
    return () -> {
      if (!beans.containsBean("handfastIdempotencyFilter") && rules.iterator().hasNext()) {
        throw new IllegalStateException(
            "A KeyRule bean needs the filter: set `handfast.idempotency.service` to the name of"
                + " this service");
      }
    };
  }
}
