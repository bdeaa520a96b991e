package dev.handfast.spring;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.PersistenceException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.util.Collection;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.hibernate.SessionFactory;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The part of {@link PlainPool} that an application without Hibernate never loads. */
final class PlainJpa {
  private final JpaTransactionManager manager;

  private PlainJpa(JpaTransactionManager manager) {
    this.manager = manager;
  }

  /** Returns null unless one of the managers is for Hibernate on this pool. */
  static PlainJpa find(DataSource pool, Collection<PlatformTransactionManager> managers) {
    for (PlatformTransactionManager one : managers) {
      if (one instanceof JpaTransactionManager jpa
          && PlainPool.behind(jpa.getDataSource()) == pool
          && isHibernate(jpa.getEntityManagerFactory())) {
        return new PlainJpa(jpa);
      }
    }
    return null;
  }

  private static boolean isHibernate(EntityManagerFactory factory) {
    try {
      return factory.unwrap(SessionFactory.class) != null;
    } catch (PersistenceException otherProvider) {
      return false;
    }
  }

  PlatformTransactionManager manager() {
    return manager;
  }

  DataSource source() {
    return manager.getDataSource();
  }

  Object factory() {
    return manager.getEntityManagerFactory();
  }

  /** Puts an EntityManager on the thread that uses this connection. The result closes it. */
  AutoCloseable bind(Connection connection) {
    SessionFactory sessions = manager.getEntityManagerFactory().unwrap(SessionFactory.class);
    EntityManager entities = sessions.withOptions().connection(connection).openSession();
    try {
      initialize(entities);
    } catch (RuntimeException e) {
      entities.close();
      throw e;
    }
    TransactionSynchronizationManager.bindResource(factory(), new EntityManagerHolder(entities));
    return entities;
  }

  /** Spring does this only for those that it opens itself. It may enable a tenant's filter. */
  @SuppressWarnings("unchecked")
  private void initialize(EntityManager entities) {
    Object factoryBean = beanOf(manager.getEntityManagerFactory());
    for (Object owner : new Object[] {factoryBean, manager}) {
      if (owner != null
          && new DirectFieldAccessor(owner).getPropertyValue("entityManagerInitializer")
              instanceof Consumer<?> initializer) {
        ((Consumer<EntityManager>) initializer).accept(entities);
      }
    }
  }

  /** Returns Spring's bean that has made the factory, or null. */
  private static Object beanOf(EntityManagerFactory factory) {
    if (!Proxy.isProxyClass(factory.getClass())) {
      return null;
    }
    var handler = new DirectFieldAccessor(Proxy.getInvocationHandler(factory));
    String field = "entityManagerFactoryBean";
    return handler.isReadableProperty(field) ? handler.getPropertyValue(field) : null;
  }
}
