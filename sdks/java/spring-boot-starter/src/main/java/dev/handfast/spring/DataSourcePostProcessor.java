package dev.handfast.spring;

import dev.handfast.service.Database;
import java.sql.SQLException;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;

/**
 * Puts a {@link ManagedDataSource} in the place of each DataSource bean. It also does so for those
 * that are no resource, whose statements would otherwise commit one by one inside a transaction.
 */
final class DataSourcePostProcessor implements BeanPostProcessor, SmartInitializingSingleton {
  private final ListableBeanFactory beans;
  private final HandfastProperties properties;
  private final Set<String> sourceNames = ConcurrentHashMap.newKeySet();

  DataSourcePostProcessor(ListableBeanFactory beans, HandfastProperties properties) {
    this.beans = beans;
    this.properties = properties;
    var resources = properties.resources().values();
    if (new HashSet<>(resources).size() < resources.size()) {
      throw new IllegalStateException("`handfast.resources` gives two beans the same resource");
    }
    boolean needsNode =
        !resources.isEmpty()
            || !properties.join().paths().isEmpty()
            || !properties.join().optionalPaths().isEmpty()
            || !properties.join().services().isEmpty();
    if (needsNode && properties.url() == null) {
      throw new IllegalStateException("`handfast.resources` and `.join` need `handfast.url`");
    }
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    Object replacement = replace(bean, name);
    if (replacement instanceof DataSource source && ManagedDataSource.isBehind(source)) {
      sourceNames.add(name);
      CustomWrapper.manage(beans.getBean(HandfastTransactionManager.class), source);
      LazyProxy.manage(beans.getBean(HandfastTransactionManager.class), source);
    }
    return replacement;
  }

  private Object replace(Object bean, String name) {
    if (bean instanceof DataSource pool
        && !ManagedDataSource.isBehind(pool)
        && !properties.ignoredDataSources().contains(name)) {
      var manager = beans.getBean(HandfastTransactionManager.class);
      var managed = new ManagedDataSource(manager, name, properties, pool);
      manager.manage(managed);
      WrapperKey.manage(manager, managed);
      return PoolProxy.of(managed);
    } else if (bean instanceof LazyConnectionDataSourceProxy lazy
        && ManagedDataSource.isBehind(lazy)
        && new DirectFieldAccessor(lazy).getPropertyValue("readOnlyDataSource") != null) {
      return new ReplicaChooser(beans.getBean(HandfastTransactionManager.class), lazy);
    } else if (bean instanceof DataSourceTransactionManager other
        && ManagedDataSource.wrappedBy(other.getDataSource()) != null) {
      throw secondManager(name);
    }
    return bean;
  }

  static IllegalStateException secondManager(String name) {
    return new IllegalStateException(
        "The transaction manager `"
            + name
            + "` would commit one database alone: remove it, "
            + "or list its DataSource in `handfast.ignored-data-sources`");
  }

  @Override
  public void afterSingletonsInstantiated() {
    sourceNames.forEach(this::prepareLazyProxy);
    for (String name : properties.resources().keySet()) {
      if (managed("resources", name).resource() == null) {
        throw new IllegalStateException(
            "`handfast.resources` names `" + name + "`: use the name of the pool's own bean");
      }
    }
    properties.localFirst().forEach(name -> managed("local-first", name));
    for (String name : properties.installTables()) {
      try {
        Database.of(managed("install-tables", name)).install();
      } catch (SQLException e) {
        throw new IllegalStateException("The tables were not made in `" + name + "`", e);
      }
    }
  }

  /** A later post-processor may have added the proxy. */
  private void prepareLazyProxy(String name) {
    if (beans.containsBean(name)
        && beans.isSingleton(name)
        && beans.getBean(name) instanceof DataSource source) {
      var lazy = LazyProxy.manage(beans.getBean(HandfastTransactionManager.class), source);
      try {
        if (lazy != null) {
          // In a transaction, it would note for ever that the pool has autocommit off.
          lazy.checkDefaultConnectionProperties();
        }
      } catch (RuntimeException e) {
        LogFactory.getLog(getClass()).debug("`" + name + "` gives no connection at the start", e);
      }
    }
  }

  private ManagedDataSource managed(String property, String name) {
    Object bean = beans.containsBean(name) ? beans.getBean(name) : null;
    ManagedDataSource managed =
        bean instanceof DataSource s ? ManagedDataSource.wrappedBy(s) : null;
    if (managed == null) {
      throw new IllegalStateException(
          "`handfast."
              + property
              + "` names `"
              + name
              + "`: no DataSource bean, or an ignored one. The DataSource beans are "
              + List.of(beans.getBeanNamesForType(DataSource.class)));
    }
    return managed;
  }
}
