package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.Handfast;
import dev.handfast.Request;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.EntityManagerFactory;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import javax.sql.DataSource;
import org.hibernate.context.spi.CurrentTenantIdentifierResolver;
import org.hibernate.engine.jdbc.connections.spi.MultiTenantConnectionProvider;
import org.junit.jupiter.api.Test;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Loggers, routers and tenants' providers, which stand between the application and its pool. */
class WrappersTest extends ShopTestBase {
  private final String debit = "UPDATE account SET balance = balance - 30 WHERE id = '" + id + "'";
  private final DataSource plain = new DriverManagerDataSource(shop.ledger.jdbcUrl());
  private String tenant = "tenant";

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

  private static DataSource router(Supplier<Object> key, Map<Object, Object> targets) {
    var router =
        new AbstractRoutingDataSource() {
          @Override
          protected Object determineCurrentLookupKey() {
            return key.get();
          }
        };
    router.setTargetDataSources(targets);
    router.afterPropertiesSet();
    return router;
  }

  private static DataSource routed(DataSource target) {
    return new LazyConnectionDataSourceProxy(router(() -> "primary", Map.of("primary", target)));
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
          unit.setDataSource(outermost(beans));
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

  private static void addLazyProxy(AnnotationConfigApplicationContext beans) {
    beans.registerBean(
        "lazy", DataSource.class, () -> new LazyConnectionDataSourceProxy(source(beans, "source")));
  }

  private static DataSource outermost(AnnotationConfigApplicationContext context) {
    return source(context, context.containsBean("lazy") ? "lazy" : "source");
  }

  private void noteSchema(AnnotationConfigApplicationContext context) {
    heard.add(
        new JdbcTemplate(outermost(context)).queryForObject("SHOW search_path", String.class));
  }

  private static void inBlock(AnnotationConfigApplicationContext context, Work work) {
    context.getBean(Handfast.class).transaction(Request.create(), tx -> work.run());
  }

  /** Each key leads to a pool with the schema of that name. */
  private DataSource schemaRouter(Supplier<Object> key) {
    String url = shop.ledger.jdbcUrl() + "&currentSchema=";
    return router(
        key,
        Map.of(
            "tenant",
            new DriverManagerDataSource(url + "tenant,public"),
            "other",
            new DriverManagerDataSource(url + "other,public")));
  }

  private AnnotationConfigApplicationContext startWith(DataSource source, boolean isLazy) {
    return start(
        beans -> {
          beans.registerBean("source", DataSource.class, () -> source);
          if (isLazy) {
            addLazyProxy(beans);
          }
        });
  }

  private void changeKeyInAMethod(DataSource source, boolean isLazy) throws Exception {
    tenant = "tenant";
    try (var context = startWith(source, isLazy)) {
      write(
          context,
          () -> {
            tenant = "other";
            noteSchema(context);
          });
    }
  }

  @Test
  void aRouterRefusesALateKeyUnlessItIsBehindALazyProxy() throws Exception {
    DataSource router = schemaRouter(() -> tenant);
    assertSays(
        "set it before the method",
        assertThrows(RuntimeException.class, () -> changeKeyInAMethod(router, false)));
    changeKeyInAMethod(router, true);
    changeKeyInAMethod(new LazyConnectionDataSourceProxy(router), false);
    assertEquals(List.of("other,public", "other,public"), heard);
    DataSource wrapped = logged(DataSource.class, router);
    assertSays(
        "set it before the method",
        assertThrows(RuntimeException.class, () -> changeKeyInAMethod(wrapped, false)));
  }

  private void assertRefusesASecondTenant(AnnotationConfigApplicationContext context, String cure) {
    Work work =
        () -> {
          write(context, () -> debitByJdbc(context));
          tenant = "other";
          write(context, () -> debitByJdbc(context));
        };
    assertSays(cure, assertThrows(RuntimeException.class, () -> inBlock(context, work)));
    assertBooks(100, 10);
  }

  private void debitByJdbc(AnnotationConfigApplicationContext context) {
    new JdbcTemplate(outermost(context)).update(debit.replace("account", "public.account"));
  }

  @Test
  void aBlockRefusesASecondTargetOfARouter() {
    try (var context = startWith(schemaRouter(() -> tenant), false)) {
      assertRefusesASecondTenant(context, "keep one key");
    }
  }

  /** MyBatis keeps its connection until the commit. */
  @Test
  void aKeptConnectionDoesNotHideASecondTarget() {
    try (var context = startWith(schemaRouter(() -> tenant), false)) {
      Work work =
          () -> {
            write(context, () -> DataSourceUtils.getConnection(outermost(context)));
            write(context, () -> noteSchema(context));
            tenant = "other";
            write(context, () -> noteSchema(context));
          };
      assertSays(
          "keep one key", assertThrows(RuntimeException.class, () -> inBlock(context, work)));
    }
    assertEquals(List.of("tenant,public"), heard);
  }

  @Test
  void aReaderInABlockStaysOnThePrimary() {
    Supplier<Object> key =
        () -> TransactionSynchronizationManager.isCurrentTransactionReadOnly() ? "other" : "tenant";
    try (var context = startWith(schemaRouter(key), true)) {
      var manager = context.getBean(HandfastTransactionManager.class);
      inBlock(
          context,
          () -> {
            debitByJdbc(context);
            Trial.run(manager, options -> options.setReadOnly(true), () -> noteSchema(context));
          });
    }
    assertEquals(List.of("tenant,public"), heard);
  }

  @Test
  void aRouterMayLookItsKeyUpInADatabase() throws Exception {
    try (var pool = new HikariDataSource()) {
      pool.setJdbcUrl(shop.ledger.jdbcUrl());
      pool.setMaximumPoolSize(1);
      Consumer<AnnotationConfigApplicationContext> addBeans =
          beans -> {
            Supplier<Object> key =
                () ->
                    new JdbcTemplate(source(beans, "keys"))
                        .queryForObject("SELECT 'other'", String.class);
            beans.registerBean("keys", DataSource.class, () -> pool);
            beans.registerBean("source", DataSource.class, () -> schemaRouter(key));
          };
      try (var context = start(addBeans)) {
        inBlock(context, () -> debitByJdbc(context));
        assertEquals(0, pool.getHikariPoolMXBean().getActiveConnections());
      }
    }
  }

  @Test
  void aLazyProxyShowsTheTransactionToLibraries() throws Exception {
    try (var context = startWith(plain, true)) {
      var library = new DataSourceTransactionManager(outermost(context));
      Work debiting = () -> debitByJdbc(context);
      Work work =
          () -> {
            Trial.run(
                library,
                options -> options.setPropagationBehaviorName("PROPAGATION_REQUIRES_NEW"),
                debiting);
            Trial.run(library, options -> {}, debiting);
          };
      assertThrows(Failure.class, () -> write(context, thenFail(work)));
      assertThrows(Failure.class, () -> Trial.run(library, options -> {}, thenFail(debiting)));
    }
    assertBooks(70, 10);
  }

  private AnnotationConfigApplicationContext startTenantsBehindALazyProxy() {
    return start(
        beans -> {
          beans.registerBean("source", DataSource.class, () -> plain);
          addLazyProxy(beans);
          addUnit(beans, source -> new Tenants(source).settings());
        });
  }

  @Test
  void aTenantsSchemaHoldsForJdbcBehindALazyProxy() throws Exception {
    try (var context = startTenantsBehindALazyProxy()) {
      write(context, () -> noteSchema(context));
    }
    assertEquals(List.of("tenant"), heard);
  }

  @Test
  void aBlockRefusesASecondTenantOfHibernate() {
    try (var context = startTenantsBehindALazyProxy()) {
      assertRefusesASecondTenant(context, "set the tenant before");
    }
  }

  /** A schema for each tenant, as tutorials show it. */
  @SuppressWarnings("serial")
  private final class Tenants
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
      return tenant;
    }

    @Override
    public boolean validateExistingCurrentSessions() {
      return false;
    }
  }
}
