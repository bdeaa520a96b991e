package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.EntityManagerFactory;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.IsolationLevelDataSourceRouter;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.UnexpectedRollbackException;

/** A persistence unit on an ignored routing DataSource, whose target is a resource. */
class IgnoredRouterTest extends ShopTestBase {
  static class RoutedUnit {
    @Bean
    DataSource pool() {
      return new DriverManagerDataSource(Shop.get().ledger.jdbcUrl());
    }

    @Bean
    DataSource router(DataSource pool) {
      var router = new IsolationLevelDataSourceRouter();
      router.setTargetDataSources(Map.of());
      router.setDefaultTargetDataSource(pool);
      return router;
    }

    @Bean
    LocalContainerEntityManagerFactoryBean unit(DataSource router) {
      var unit = new LocalContainerEntityManagerFactoryBean();
      unit.setDataSource(router);
      unit.setPackagesToScan(Entry.class.getPackageName());
      unit.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
      return unit;
    }
  }

  private AnnotationConfigApplicationContext start(Class<?>... classes) {
    return LocalTransactionsTest.start(
        Map.of(
            "handfast.url", shop.proxy.url(),
            "handfast.resources.pool", "ledger",
            "handfast.ignored-data-sources", "router"),
        context -> context.register(classes));
  }

  @Test
  void theStartIsRefused() {
    var refusal = assertThrows(IllegalStateException.class, () -> start(RoutedUnit.class).close());
    assertSays("handfast.ignored-data-sources", refusal);
  }

  @Test
  void onlyItsOwnManagerSaves() throws Exception {
    try (var context = start(RoutedUnit.class, JpaTransactionManager.class)) {
      var entities =
          SharedEntityManagerCreator.createSharedEntityManager(
              context.getBean(EntityManagerFactory.class));
      String sql = "UPDATE account SET balance = balance - 30 WHERE id = ?";
      Work debit = () -> entities.createNativeQuery(sql).setParameter(1, id).executeUpdate();
      Trial.run(context.getBean(JpaTransactionManager.class), options -> {}, debit);
      var manager = context.getBean(HandfastTransactionManager.class);
      var refusal =
          assertThrows(
              UnexpectedRollbackException.class, () -> Trial.run(manager, options -> {}, debit));
      assertSays("handfast.ignored-data-sources", refusal);
    }
    assertBooks(70, 10);
  }
}
