package dev.handfast.spring;

import dev.handfast.Handfast;
import dev.handfast.WithCommit;
import dev.handfast.internal.Internals;
import dev.handfast.service.Database;
import java.sql.SQLException;
import java.util.Map;
import java.util.TreeMap;
import javax.sql.DataSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.util.function.SingletonSupplier;

/** Makes the WithCommit bean, and the beans of an application that keeps Spring's own manager. */
@Configuration(proxyBeanMethods = false)
final class OutboxConfiguration {
  /** It looks for the DataSource at its first use, because an application may have none. */
  @Bean
  @ConditionalOnMissingBean
  @ConditionalOnProperty("handfast.url")
  static WithCommit handfastWithCommit(Handfast client, BeanFactory beans) {
    var source = SingletonSupplier.of(() -> soleDataSource(beans));
    return Internals.get().withCommit(client, new SpringOutboxConnection(source));
  }

  private static DataSource soleDataSource(BeanFactory beans) {
    DataSource source = beans.getBeanProvider(DataSource.class).getIfUnique();
    if (source == null) {
      throw new IllegalStateException(
          "The bean WithCommit needs one DataSource, or a @Primary one: for several, declare a "
              + "bean for each with SpringTransactions.withCommit(client, dataSource)");
    }
    return source;
  }

  @Bean
  static TransactionMarker.Installer handfastTransactionMarkers() {
    return new TransactionMarker.Installer();
  }

  @Bean
  @Conditional(OwnManagerIsOff.class)
  static PlainPools handfastPlainPools(ListableBeanFactory beans) {
    return new PlainPools(beans);
  }

  /** Does the part of DataSourcePostProcessor that needs no manager. */
  @Bean
  @Conditional(OwnManagerIsOff.class)
  static SmartInitializingSingleton handfastPlainDataSources(
      HandfastProperties properties, BeanFactory beans) {
    refuseManagerProperties(properties);
    return () -> properties.installTables().forEach(name -> installTables(name, beans));
  }

  static final class OwnManagerIsOff implements Condition {
    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata bean) {
      return !ConditionalOnOwnManager.IsOn.in(context.getEnvironment());
    }
  }

  /** They would be ignored, and the databases would commit one by one. */
  private static void refuseManagerProperties(HandfastProperties properties) {
    Map<String, Boolean> isEmptyByName = new TreeMap<>();
    isEmptyByName.put("resources", properties.resources().isEmpty());
    isEmptyByName.put("local-first", properties.localFirst().isEmpty());
    isEmptyByName.put("join.services", properties.join().services().isEmpty());
    isEmptyByName.put("join.paths", properties.join().paths().isEmpty());
    isEmptyByName.put("join.optional-paths", properties.join().optionalPaths().isEmpty());
    isEmptyByName.forEach(
        (name, isEmpty) -> {
          if (!isEmpty) {
            throw new IllegalStateException(
                "`handfast.%s` needs Handfast's transaction manager: remove it, or remove "
                        .formatted(name)
                    + "`handfast.transaction-manager=false`");
          }
        });
  }

  private static void installTables(String name, BeanFactory beans) {
    try {
      Database.of(beans.getBean(name, DataSource.class)).install();
    } catch (SQLException e) {
      throw new IllegalStateException("The tables were not made in `" + name + "`", e);
    }
  }
}
