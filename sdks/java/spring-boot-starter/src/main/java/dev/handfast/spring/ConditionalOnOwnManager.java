package dev.handfast.spring;

import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;

/** Marks the beans that {@code handfast.transaction-manager=false} leaves out. */
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@Conditional(ConditionalOnOwnManager.IsOn.class)
@interface ConditionalOnOwnManager {
  /** Uses the binder, so that it agrees with HandfastProperties about values such as `off`. */
  final class IsOn implements Condition {
    static boolean in(Environment environment) {
      return Binder.get(environment)
          .bind("handfast.transaction-manager", Boolean.class)
          .orElse(true);
    }

    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata bean) {
      return in(context.getEnvironment());
    }
  }
}
