package dev.handfast.spring;

import dev.handfast.event.EventConsumer;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.AnnotatedBeanDefinition;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.BeanDefinitionRegistryPostProcessor;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.jdbc.EmbeddedDatabaseConnection;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;

/**
 * Lets an application with sagas or consumers start without a database. The starter brings Boot's
 * support for JDBC, whose DataSource stops the start if it has no address. Only then are those
 * beans removed.
 */
final class UnconfiguredDataSourceRemover implements BeanDefinitionRegistryPostProcessor {
  // The packages of Boot 3, and those of Boot 4.
  private static final Pattern BOOT_JDBC =
      Pattern.compile(
          "org\\.springframework\\.boot\\.((actuate\\.)?autoconfigure\\.(metrics\\.)?(jdbc|sql)"
              + "|(jdbc|sql)\\.autoconfigure)\\..*");
  private static final List<String> SOURCES_OF_DATABASES =
      List.of(
          DataSource.class.getName(),
          "org.springframework.boot.autoconfigure.jdbc.JdbcConnectionDetails",
          "org.springframework.boot.jdbc.autoconfigure.JdbcConnectionDetails",
          // It sets its properties later.
          "org.springframework.test.context.DynamicPropertyRegistrar");

  private final Environment environment;

  UnconfiguredDataSourceRemover(Environment environment) {
    this.environment = environment;
  }

  @Override
  public void postProcessBeanDefinitionRegistry(BeanDefinitionRegistry registry) {
    if (registry instanceof ConfigurableListableBeanFactory beans
        && Stream.of(Saga.class, Worker.class, EventConsumer.class)
            .anyMatch(type -> !namesOf(type, beans).isEmpty())
        && !hasDatabase(beans)) {
      Stream.of(registry.getBeanDefinitionNames())
          .filter(name -> isOfBootJdbc(name, beans))
          .forEach(registry::removeBeanDefinition);
    }
  }

  private boolean hasDatabase(ConfigurableListableBeanFactory beans) {
    ClassLoader loader = beans.getBeanClassLoader();
    Bindable<Map<String, Object>> anyProperties = Bindable.mapOf(String.class, Object.class);
    return Binder.get(environment).bind("spring.datasource", anyProperties).isBound()
        || EmbeddedDatabaseConnection.get(loader) != EmbeddedDatabaseConnection.NONE
        || SOURCES_OF_DATABASES.stream()
            .filter(type -> ClassUtils.isPresent(type, loader))
            .flatMap(type -> namesOf(ClassUtils.resolveClassName(type, loader), beans).stream())
            .anyMatch(name -> !isOfBootJdbc(name, beans));
  }

  private static List<String> namesOf(Class<?> type, ConfigurableListableBeanFactory beans) {
    return List.of(beans.getBeanNamesForType(type, true, false));
  }

  private static boolean isOfBootJdbc(String name, ConfigurableListableBeanFactory beans) {
    if (!beans.containsBeanDefinition(name)) {
      return false;
    }
    BeanDefinition bean = beans.getBeanDefinition(name);
    String declaringClass =
        bean instanceof AnnotatedBeanDefinition it && it.getFactoryMethodMetadata() != null
            ? it.getFactoryMethodMetadata().getDeclaringClassName()
            : bean.getBeanClassName();
    return declaringClass != null && BOOT_JDBC.matcher(declaringClass).matches();
  }
}
