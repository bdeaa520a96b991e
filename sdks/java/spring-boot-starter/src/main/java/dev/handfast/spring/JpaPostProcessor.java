package dev.handfast.spring;

import jakarta.persistence.EntityManagerFactory;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;

/** Makes each persistence unit of a managed DataSource take part in the transactions. */
final class JpaPostProcessor implements BeanPostProcessor, SmartInitializingSingleton {
  private static final Log LOG = LogFactory.getLog(JpaPostProcessor.class);

  private final Supplier<HandfastTransactionManager> manager;
  private final boolean isCalledService;

  /** The units on an ignored router with a managed target, and without a manager of their own. */
  private final Set<EntityManagerFactory> unitsWithoutManager = ConcurrentHashMap.newKeySet();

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
      if (leadsToManagedSource(unit.getDataSource())) {
        unitsWithoutManager.add(factory);
      }
    } else if (bean instanceof JpaTransactionManager other
        && ManagedDataSource.wrappedBy(other.getDataSource()) != null) {
      throw DataSourcePostProcessor.secondManager(name);
    } else if (bean instanceof JpaTransactionManager own) {
      unitsWithoutManager.remove(own.getEntityManagerFactory());
    }
    return bean;
  }

  @Override
  public void afterSingletonsInstantiated() {
    // The program may never choose such a target, so only a transaction that does is refused.
    for (EntityManagerFactory unit : unitsWithoutManager) {
      LOG.warn("Some transactions may be refused. " + IgnoredEntityManager.routerRefusal(unit));
    }
  }

  private static boolean leadsToManagedSource(DataSource source) {
    var router = source == null ? null : Router.unwrap(source, AbstractRoutingDataSource.class);
    if (router == null || ManagedDataSource.isBehind(source)) {
      return ManagedDataSource.wrappedBy(source) != null;
    }
    try {
      return leadsToManagedSource(router.getResolvedDefaultDataSource())
          || router.getResolvedDataSources().values().stream()
              .anyMatch(JpaPostProcessor::leadsToManagedSource);
    } catch (IllegalStateException e) {
      // A router that finds its targets itself lists none, so there is nothing to warn of.
      return false;
    }
  }

  private static boolean hasSharedCache(EntityManagerFactory factory) {
    var options = factory.unwrap(SessionFactoryImplementor.class).getSessionFactoryOptions();
    return options.isSecondLevelCacheEnabled();
  }
}
