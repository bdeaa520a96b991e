package dev.handfast.spring;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestTemplate;

/**
 * Adds the {@link JoinInterceptor} to HTTP clients and their builders. Spring Boot's customizers
 * would do less, and are in different packages in Boot 3 and 4.
 */
final class HttpClientPostProcessor implements BeanPostProcessor {
  private static final Set<String> TEMPLATE_BUILDERS =
      Set.of(
          "org.springframework.boot.web.client.RestTemplateBuilder",
          "org.springframework.boot.restclient.RestTemplateBuilder");

  private final Supplier<JoinInterceptor> interceptor;

  HttpClientPostProcessor(Supplier<JoinInterceptor> interceptor) {
    this.interceptor = interceptor;
  }

  @Override
  @SuppressWarnings({"deprecation", "removal"}) // Applications still have RestTemplates.
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (bean instanceof RestClient.Builder builder) {
      builder.requestInterceptors(interceptor.get()::addLast);
    } else if (bean instanceof RestClient client) {
      return client.mutate().requestInterceptors(interceptor.get()::addLast).build();
    } else if (bean instanceof RestTemplate template) {
      var interceptors = new ArrayList<>(template.getInterceptors());
      interceptor.get().addLast(interceptors);
      template.setInterceptors(interceptors);
    } else if (TEMPLATE_BUILDERS.contains(bean.getClass().getName())) {
      Method add =
          ClassUtils.getMethod(bean.getClass(), "additionalInterceptors", Collection.class);
      return ReflectionUtils.invokeMethod(add, bean, List.of(interceptor.get()));
    }
    return bean;
  }
}
