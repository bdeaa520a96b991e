package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.read.ListAppender;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.EntityManagerFactory;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.slf4j.LoggerFactory;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.UnexpectedRollbackException;

/** A persistence unit on an ignored routing DataSource, whose target is a resource. */
class IgnoredRouterTest extends ShopTestBase {
  static class RoutedUnit {
    private String target;

    @Bean
    DataSource pool() {
      return new DriverManagerDataSource(Shop.get().ledger.jdbcUrl());
    }

    @Bean
    DataSource router(DataSource pool) {
      var router =
          new AbstractRoutingDataSource() {
            @Override
            protected Object determineCurrentLookupKey() {
              return target;
            }
          };
      router.setTargetDataSources(
          Map.of("unmanaged", new DriverManagerDataSource(Shop.get().ledger.jdbcUrl())));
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

  private Work debitIn(AnnotationConfigApplicationContext context) {
    var entities =
        SharedEntityManagerCreator.createSharedEntityManager(
            context.getBean(EntityManagerFactory.class));
    String sql = "UPDATE account SET balance = balance - 30 WHERE id = ?";
    return () -> entities.createNativeQuery(sql).setParameter(1, id).executeUpdate();
  }

  @Test
  void theStartWarnsAndOnlyAManagedTargetIsRefused() throws Exception {
    var log = (Logger) LoggerFactory.getLogger("dev.handfast.spring.JpaPostProcessor");
    var warnings = new ListAppender<ILoggingEvent>();
    warnings.start();
    log.addAppender(warnings);
    log.setLevel(Level.WARN);
    try (var context = start(RoutedUnit.class)) {
      assertTrue(warnings.list.toString().contains("handfast.ignored-data-sources"));
      Work debit = debitIn(context);
      var manager = context.getBean(HandfastTransactionManager.class);
      var refusal =
          assertThrows(
              UnexpectedRollbackException.class, () -> Trial.run(manager, options -> {}, debit));
      assertSays("handfast.ignored-data-sources", refusal);
      assertBooks(100, 10);
      context.getBean(RoutedUnit.class).target = "unmanaged";
      Trial.run(manager, options -> {}, debit);
      assertBooks(70, 10);
    } finally {
      log.detachAppender(warnings);
      log.setLevel(null);
    }
  }

  @Test
  void onlyItsOwnManagerSaves() throws Exception {
    try (var context = start(RoutedUnit.class, JpaTransactionManager.class)) {
      Work debit = debitIn(context);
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
