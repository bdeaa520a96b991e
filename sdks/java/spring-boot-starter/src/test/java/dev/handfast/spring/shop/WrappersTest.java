package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.EntityManagerFactory;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;
import javax.sql.DataSource;
import org.hibernate.context.spi.CurrentTenantIdentifierResolver;
import org.hibernate.engine.jdbc.connections.spi.MultiTenantConnectionProvider;
import org.junit.jupiter.api.Test;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;

/** Loggers, routers and tenants' providers, which stand between the application and its pool. */
class WrappersTest extends ShopTestBase {
  private final String debit = "UPDATE account SET balance = balance - 30 WHERE id = '" + id + "'";
  private final DataSource plain = new DriverManagerDataSource(shop.ledger.jdbcUrl());

  private AnnotationConfigApplicationContext start(
      Consumer<AnnotationConfigApplicationContext> addBeans) {
    return LocalTransactionsTest.start(
        Map.of("handfast.url", shop.proxy.url(), "handfast.resources.source", "ledger"), addBeans);
  }

  private static DataSource source(AnnotationConfigApplicationContext context, String name) {
    return context.getBean(name, DataSource.class);
  }

  private static void write(AnnotationConfigApplicationContext context, Work work)
      throws Exception {
    Trial.run(context.getBean(HandfastTransactionManager.class), options -> {}, work);
  }

  /** As p6spy and datasource-proxy, it wraps the connections too. */
  private static <T> T logged(Class<T> type, Object target) {
    InvocationHandler handler =
        (proxy, method, arguments) -> {
          Object result = AopUtils.invokeJoinpointUsingReflection(target, method, arguments);
          return method.getReturnType() == Connection.class
              ? logged(Connection.class, result)
              : result;
        };
    ClassLoader loader = WrappersTest.class.getClassLoader();
    return type.cast(Proxy.newProxyInstance(loader, new Class<?>[] {type}, handler));
  }

  private static DataSource routed(DataSource target) {
    var router =
        new AbstractRoutingDataSource() {
          @Override
          protected Object determineCurrentLookupKey() {
            return "primary";
          }
        };
    router.setTargetDataSources(Map.of("primary", target));
    router.afterPropertiesSet();
    return new LazyConnectionDataSourceProxy(router);
  }

  /** One of three debits rolls back, one is local, and one goes through the node. */
  private void checkDebits(AnnotationConfigApplicationContext context, Work work) throws Exception {
    assertThrows(Failure.class, () -> write(context, thenFail(work)));
    write(context, work);
    write(
        context,
        () -> {
          context.getBean(HandfastTransactionManager.class).current();
          work.run();
        });
    assertBooks(40, 10);
  }

  private void checkInFrontOfABean(UnaryOperator<DataSource> wrap) throws Exception {
    try (var context =
        start(
            beans -> {
              beans.registerBean("pool", DataSource.class, () -> plain);
              beans.registerBean(
                  "source", DataSource.class, () -> wrap.apply(source(beans, "pool")));
            })) {
      checkDebits(context, () -> new JdbcTemplate(source(context, "source")).update(debit));
    }
  }

  @Test
  void aLoggerInFrontOfABeanCommitsOnce() throws Exception {
    checkInFrontOfABean(pool -> logged(DataSource.class, pool));
  }

  @Test
  void aPoolThatIsInjectedByItsClassTakesPart() throws Exception {
    try (var pool = new HikariDataSource()) {
      pool.setJdbcUrl(shop.ledger.jdbcUrl());
      pool.setMaximumPoolSize(1);
      try (var context =
          start(beans -> beans.registerBean("source", DataSource.class, () -> pool))) {
        var injected = context.getBean(HikariDataSource.class);
        checkDebits(context, () -> new JdbcTemplate(injected).update(debit));
        assertEquals(1, injected.getMaximumPoolSize());
      }
    }
  }

  @Test
  void theTargetsOfARouterMayBeBeans() throws Exception {
    checkInFrontOfABean(WrappersTest::routed);
  }

  @Test
  void aLaterPostProcessorMayWrapTheDataSource() throws Exception {
    var logger =
        new BeanPostProcessor() {
          @Override
          public Object postProcessAfterInitialization(Object bean, String name) {
            return bean instanceof DataSource ? logged(DataSource.class, bean) : bean;
          }
        };
    Consumer<AnnotationConfigApplicationContext> addBeans =
        beans -> {
          beans.addBeanFactoryPostProcessor(
              factory -> beans.registerBean("logger", BeanPostProcessor.class, () -> logger));
          beans.registerBean("source", DataSource.class, () -> plain);
          addUnit(beans, source -> Map.of());
        };
    try (var context = start(addBeans)) {
      checkDebits(context, () -> debitByJpa(context));
    }
  }

  private interface Settings {
    Map<String, ?> of(DataSource source);
  }

  private static void addUnit(AnnotationConfigApplicationContext beans, Settings settings) {
    beans.registerBean(
        LocalContainerEntityManagerFactoryBean.class,
        () -> {
          var unit = new LocalContainerEntityManagerFactoryBean();
          unit.setDataSource(source(beans, "source"));
          unit.setPackagesToScan(Entry.class.getPackageName());
          unit.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
          unit.setJpaPropertyMap(settings.of(unit.getDataSource()));
          return unit;
        });
  }

  private void debitByJpa(AnnotationConfigApplicationContext context) {
    SharedEntityManagerCreator.createSharedEntityManager(
            context.getBean(EntityManagerFactory.class))
        .createNativeQuery(debit.replace("account", "public.account"))
        .executeUpdate();
  }

  @Test
  void aTenantsPoolThatIsNoBeanIsRefused() {
    try (var context =
        start(
            beans -> {
              beans.registerBean("source", DataSource.class, () -> plain);
              addUnit(beans, source -> new Tenants(plain).settings());
            })) {
      Work work = () -> debitByJpa(context);
      assertSays("pool a bean", assertThrows(RuntimeException.class, () -> write(context, work)));
    }
    assertBooks(100, 10);
  }

  @Test
  void aTenantsSchemaHoldsForJdbcAndEndsWithTheTransaction() throws Exception {
    try (var pool = new HikariDataSource()) {
      pool.setJdbcUrl(shop.ledger.jdbcUrl());
      pool.setMaximumPoolSize(1);
      try (var context =
          start(
              beans -> {
                beans.registerBean("source", DataSource.class, () -> pool);
                addUnit(beans, source -> new Tenants(source).settings());
              })) {
        var sql = new JdbcTemplate(source(context, "source"));
        Work noteSchema = () -> heard.add(sql.queryForObject("SHOW search_path", String.class));
        write(context, () -> debitByJpa(context));
        noteSchema.run();
        write(context, noteSchema);
        noteSchema.run();
      }
    }
    assertEquals("[public, tenant, public]", heard.toString());
    assertBooks(70, 10);
  }

  /** A schema for each tenant, as tutorials show it. */
  @SuppressWarnings("serial")
  private static final class Tenants
      implements MultiTenantConnectionProvider<String>, CurrentTenantIdentifierResolver<String> {
    private final DataSource source;

    Tenants(DataSource source) {
      this.source = source;
    }

    Map<String, ?> settings() {
      return Map.of(
          "hibernate.multi_tenant_connection_provider", this,
          "hibernate.tenant_identifier_resolver", this);
    }

    @Override
    public Connection getAnyConnection() throws SQLException {
      return source.getConnection();
    }

    @Override
    public void releaseAnyConnection(Connection connection) throws SQLException {
      connection.close();
    }

    @Override
    public boolean isUnwrappableAs(Class<?> type) {
      return false;
    }

    @Override
    public <T> T unwrap(Class<T> type) {
      throw new UnsupportedOperationException();
    }

    @Override
    public Connection getConnection(String tenant) throws SQLException {
      Connection connection = source.getConnection();
      connection.setSchema(tenant);
      return connection;
    }

    @Override
    public void releaseConnection(String tenant, Connection connection) throws SQLException {
      connection.setSchema("public");
      connection.close();
    }

    @Override
    public boolean supportsAggressiveRelease() {
      return false;
    }

    @Override
    public String resolveCurrentTenantIdentifier() {
      return "tenant";
    }

    @Override
    public boolean validateExistingCurrentSessions() {
      return false;
    }
  }
}
