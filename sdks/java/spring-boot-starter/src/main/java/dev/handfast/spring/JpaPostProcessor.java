package dev.handfast.spring;

import jakarta.persistence.EntityManagerFactory;
import java.util.Map;
import java.util.function.Supplier;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;

/** Makes each persistence unit of a managed DataSource take part in the transactions. */
final class JpaPostProcessor implements BeanPostProcessor {
  private final Supplier<HandfastTransactionManager> manager;
  private final boolean isCalledService;

  JpaPostProcessor(Supplier<HandfastTransactionManager> manager, boolean isCalledService) {
    this.manager = manager;
    this.isCalledService = isCalledService;
  }

  @Override
  public Object postProcessBeforeInitialization(Object bean, String name) {
    if (bean instanceof LocalContainerEntityManagerFactoryBean unit
        && ManagedDataSource.wrappedBy(unit.getDataSource()) != null) {
      unit.setJtaDataSource(CustomWrapper.manage(manager.get(), unit.getDataSource()));
      Map<String, Object> settings = unit.getJpaPropertyMap();
      LazyProxy.manage(manager.get(), unit.getDataSource());
      settings.put(
          HibernatePlatform.SETTING, new HibernatePlatform(manager.get(), unit.getDataSource()));
      // A connection that is held from before the transaction would commit by itself.
      settings.put(
          "hibernate.connection.handling_mode", "DELAYED_ACQUISITION_AND_RELEASE_AFTER_STATEMENT");
    }
    return bean;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (bean instanceof LocalContainerEntityManagerFactoryBean unit
        && ManagedDataSource.wrappedBy(unit.getDataSource()) != null) {
      EntityManagerFactory factory = unit.getObject();
      if (isCalledService && hasSharedCache(factory)) {
        throw new IllegalStateException(
            "`handfast.join.paths` does not go with Hibernate's second-level cache: "
                + "a called service does not learn the outcome, so the cache would be stale");
      }
      var source = ManagedDataSource.wrappedBy(unit.getDataSource());
      manager.get().manage(transaction -> new BoundEntityManager(factory, source, transaction));
    } else if (bean instanceof LocalContainerEntityManagerFactoryBean unit) {
      EntityManagerFactory factory = unit.getObject();
      manager.get().manage(transaction -> new IgnoredEntityManager(factory, transaction));
    } else if (bean instanceof JpaTransactionManager other
        && ManagedDataSource.wrappedBy(other.getDataSource()) != null) {
      throw DataSourcePostProcessor.secondManager(name);
    }
    return bean;
  }

  private static boolean hasSharedCache(EntityManagerFactory factory) {
    var options = factory.unwrap(SessionFactoryImplementor.class).getSessionFactoryOptions();
    return options.isSecondLevelCacheEnabled();
  }
}
