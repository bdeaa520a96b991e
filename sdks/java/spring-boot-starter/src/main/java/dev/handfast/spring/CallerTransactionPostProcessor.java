package dev.handfast.spring;

import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.function.Supplier;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.transaction.interceptor.DefaultTransactionAttribute;
import org.springframework.transaction.interceptor.DelegatingTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.util.ClassUtils;

/**
 * A called service's request is in its caller's transaction, but Spring sees none there. So a
 * method that only needs one to exist becomes an outermost method: one that is MANDATORY, or a
 * repository's query that writes.
 */
final class CallerTransactionPostProcessor implements BeanPostProcessor {
  // As names, because an application may lack Spring Data.
  private static final String REPOSITORY = "org.springframework.data.repository.Repository";
  private static final String MODIFYING = "org.springframework.data.jpa.repository.Modifying";

  private final Supplier<HandfastTransactionManager> manager;

  CallerTransactionPostProcessor(Supplier<HandfastTransactionManager> manager) {
    this.manager = manager;
  }

  /** Each repository has an interceptor of its own, which is no bean. */
  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (bean instanceof Advised proxy) {
      boolean isRepository =
          Arrays.stream(proxy.getProxiedInterfaces())
              .anyMatch(type -> type.getName().equals(REPOSITORY));
      for (Advisor advisor : proxy.getAdvisors()) {
        if (advisor.getAdvice() instanceof TransactionInterceptor interceptor) {
          TransactionAttributeSource declared = interceptor.getTransactionAttributeSource();
          if (declared != null && !(declared instanceof Attributes)) {
            interceptor.setTransactionAttributeSource(
                new Attributes(declared, isRepository, manager));
          }
        }
      }
    }
    return bean;
  }

  private record Attributes(
      TransactionAttributeSource declared,
      boolean isRepository,
      Supplier<HandfastTransactionManager> manager)
      implements TransactionAttributeSource {
    @Override
    public TransactionAttribute getTransactionAttribute(Method method, Class<?> type) {
      TransactionAttribute own = declared.getTransactionAttribute(method, type);
      if (own == null) {
        return isRepository && manager.get().isInCallOutsideMethods() && writes(method)
            ? attributeOfQuery(method)
            : null;
      }
      return own.getPropagationBehavior() == TransactionAttribute.PROPAGATION_MANDATORY
              && manager.get().isInCallOutsideMethods()
          ? new Required(own)
          : own;
    }
  }

  private static boolean writes(Method query) {
    return query.getName().matches("(delete|remove)(\\p{Lu}.*)?By.*")
        || MergedAnnotations.from(query).isPresent(MODIFYING);
  }

  private static TransactionAttribute attributeOfQuery(Method query) {
    var attribute = new DefaultTransactionAttribute();
    attribute.setName(ClassUtils.getQualifiedMethodName(query));
    return attribute;
  }

  @SuppressWarnings("serial") // Spring's base class is Serializable; this one is never serialized.
  private static final class Required extends DelegatingTransactionAttribute {
    Required(TransactionAttribute mandatory) {
      super(mandatory);
    }

    @Override
    public int getPropagationBehavior() {
      return PROPAGATION_REQUIRED;
    }
  }
}
