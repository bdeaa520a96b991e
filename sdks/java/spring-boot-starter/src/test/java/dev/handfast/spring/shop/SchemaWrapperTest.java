package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.Handfast;
import dev.handfast.Request;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.stock.Entry;
import jakarta.persistence.EntityManagerFactory;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;

/** The application's own DelegatingDataSource sets a tenant's schema. */
class SchemaWrapperTest extends ShopTestBase {
  private static final String QUERY = "SELECT current_setting('search_path')";

  private final Map<String, Object> properties = new HashMap<>();
  private String tenant = "one";
  private String variable = "search_path";
  private boolean usesSql;
  private boolean readsMetadata;
  private int connections;
  private int span;
  private AnnotationConfigApplicationContext context;

  private final class Wrapper extends DelegatingDataSource {
    Wrapper(DataSource pool) {
      super(pool);
    }

    @Override
    public Connection getConnection() throws SQLException {
      Connection connection = super.getConnection();
      if (usesSql) {
        String sql = "SELECT set_config('app.request', ?, false), set_config(?, ?, false)";
        try (var set = connection.prepareStatement(sql)) {
          set.setString(1, "request" + span);
          set.setString(2, variable);
          set.setString(3, tenant);
          set.execute();
        }
      } else {
        connection.setSchema(tenant);
      }
      try (var set = connection.createStatement()) {
        set.execute("SET application_name = 'span" + span + "'; SET app.ts = " + span);
      }
      if (readsMetadata) {
        connection.getMetaData().getURL();
      }
      return connection;
    }
  }

  private void start(String shape) {
    String bean = shape.equals("only bean") ? "front" : "pool";
    properties.put("handfast.url", shop.proxy.url());
    properties.put("handfast.resources." + bean, "ledger");
    context = LocalTransactionsTest.start(properties, own -> addBeans(own, shape));
  }

  /** The wrapper's other variables change with each span. */
  private void startWithSchemaAsKey(String shape) {
    properties.put("handfast.tenant-variables", "search_path");
    start(shape);
  }

  private DataSource front(DataSource pool, String shape) {
    return switch (shape) {
      case "around lazy" -> new Wrapper(new LazyConnectionDataSourceProxy(pool));
      case "around aware" -> new Wrapper(new TransactionAwareDataSourceProxy(pool));
      case "behind lazy" -> new LazyConnectionDataSourceProxy(new Wrapper(pool));
      case "behind aware" -> new TransactionAwareDataSourceProxy(new Wrapper(pool));
      case "only bean" -> new Wrapper(new CountingPool());
      default -> new Wrapper(pool);
    };
  }

  class CountingPool extends DriverManagerDataSource {
    CountingPool() {
      super(shop.ledger.jdbcUrl());
    }

    @Override
    public Connection getConnection() throws SQLException {
      connections++;
      return super.getConnection();
    }
  }

  private void addBeans(AnnotationConfigApplicationContext own, String shape) {
    own.registerBean("pool", DataSource.class, () -> new CountingPool());
    own.registerBean(
        "front", DataSource.class, () -> front(own.getBean("pool", DataSource.class), shape));
    own.registerBean(
        LocalContainerEntityManagerFactoryBean.class,
        () -> {
          var unit = new LocalContainerEntityManagerFactoryBean();
          unit.setDataSource(own.getBean("front", DataSource.class));
          unit.setPackagesToScan(Entry.class.getPackageName());
          unit.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
          return unit;
        });
  }

  @AfterEach
  void close() {
    context.close();
  }

  private void write(Work work) throws Exception {
    Trial.run(context.getBean(HandfastTransactionManager.class), options -> {}, work);
  }

  private void byJdbc() {
    heard.add(
        new JdbcTemplate(context.getBean("front", DataSource.class))
            .queryForObject(QUERY, String.class));
  }

  private void byJpa() {
    var entities =
        SharedEntityManagerCreator.createSharedEntityManager(
            context.getBean(EntityManagerFactory.class));
    heard.add((String) entities.createNativeQuery(QUERY).getSingleResult());
  }

  private void withTwoKeys(Work work) throws Exception {
    for (String key : List.of("one", "one", "two")) {
      tenant = key;
      span++;
      work.run();
    }
  }

  private void assertRefusesTheSecondKey(Work work) {
    for (boolean sql : List.of(false, true)) {
      usesSql = sql;
      heard.clear();
      tenant = "one";
      assertSays("keep one key", assertThrows(RuntimeException.class, work::run));
      assertEquals(List.of("one", "one"), heard);
    }
  }

  private void withLateKey(Work work) throws Exception {
    tenant = "one";
    write(
        () -> {
          tenant = "two";
          work.run();
        });
  }

  @ParameterizedTest
  @ValueSource(strings = {"plain", "around lazy", "around aware", "behind aware", "only bean"})
  void aKeyCannotChangeBeforeTheFirstStatement(String shape) throws Exception {
    startWithSchemaAsKey(shape);
    Handfast client = context.getBean(Handfast.class);
    connections = 0;
    withLateKey(() -> {});
    for (boolean sql : List.of(false, true)) {
      usesSql = sql;
      for (Work query : List.<Work>of(this::byJdbc, this::byJpa)) {
        assertSays(
            "before the method", assertThrows(RuntimeException.class, () -> withLateKey(query)));
        write(
            () -> {
              span++;
              query.run();
            });
      }
    }
    Work block = () -> client.transaction(Request.create(), tx -> withLateKey(this::byJdbc));
    assertSays("before the method", assertThrows(RuntimeException.class, block::run));
    assertEquals(List.of("two", "two", "two", "two"), heard);
    assertEquals(4, connections);
  }

  @Test
  void aTenantsVariableIsAKey() {
    start("plain");
    usesSql = true;
    variable = "app.tenant_id";
    assertSays(
        "before the method", assertThrows(RuntimeException.class, () -> withLateKey(this::byJdbc)));
  }

  @Test
  void onlyTheDeclaredVariablesAndTheSchemaAreKeys() throws Exception {
    properties.put("handfast.tenant-variables", "app.region, App.Shop_id");
    start("plain");
    usesSql = true;
    for (String key : List.of("app.shop_id", "search_path")) {
      variable = key;
      assertSays(
          "before the method",
          assertThrows(RuntimeException.class, () -> withLateKey(this::byJdbc)));
      tenant = "one";
      assertSays(
          "keep one key",
          assertThrows(RuntimeException.class, () -> write(() -> withTwoKeys(this::byJpa))));
    }
    variable = "app.audit_account";
    withLateKey(this::byJdbc);
    write(() -> withTwoKeys(this::byJpa));
  }

  @Test
  void eachUndeclaredVariableIsAKey() {
    start("plain");
    usesSql = true;
    variable = "app.shop_id";
    assertSays(
        "before the method", assertThrows(RuntimeException.class, () -> withLateKey(this::byJdbc)));
  }

  @Test
  void anEmptyPropertyDeclaresThatNoVariableIsAKey() throws Exception {
    properties.put("handfast.tenant-variables", "");
    start("plain");
    usesSql = true;
    variable = "app.audit_account";
    withLateKey(this::byJdbc);
  }

  @Test
  void aLateKeyCannotChooseAnotherPool() throws Exception {
    context =
        LocalTransactionsTest.start(
            Map.of(),
            own -> {
              own.registerBean("one", DataSource.class, () -> new CountingPool());
              own.registerBean("two", DataSource.class, () -> new CountingPool());
              own.registerBean(
                  "front",
                  DataSource.class,
                  () ->
                      new DelegatingDataSource() {
                        @Override
                        public DataSource getTargetDataSource() {
                          return own.getBean(tenant, DataSource.class);
                        }
                      });
            });
    assertSays(
        "before the method", assertThrows(RuntimeException.class, () -> withLateKey(this::byJdbc)));
    write(this::byJdbc);
    assertEquals(1, connections);
  }

  @Test
  void aLazyProxyInFrontChoosesAtTheFirstStatement() throws Exception {
    start("behind lazy");
    withLateKey(this::byJdbc);
    withLateKey(this::byJpa);
    assertEquals(List.of("two", "two"), heard);
  }

  @Test
  void aWrapperThatNeedsItsDatabaseCostsOneMoreConnectionOnce() throws Exception {
    start("plain");
    usesSql = true;
    readsMetadata = true;
    connections = 0;
    write(this::byJdbc);
    write(this::byJdbc);
    assertEquals(List.of("one", "one"), heard);
    assertEquals(3, connections);
  }

  @ParameterizedTest
  @ValueSource(strings = {"plain", "around lazy", "around aware"})
  void aMethodNeverReachesASecondSchema(String shape) throws Exception {
    startWithSchemaAsKey(shape);
    write(() -> withTwoKeys(this::byJdbc));
    assertEquals(List.of("one", "one", "one"), heard);
    assertRefusesTheSecondKey(() -> write(() -> withTwoKeys(this::byJpa)));
  }

  @ParameterizedTest
  @ValueSource(strings = {"plain", "around lazy", "around aware", "only bean"})
  void aBlockRefusesASecondTenant(String shape) {
    startWithSchemaAsKey(shape);
    Handfast client = context.getBean(Handfast.class);
    assertRefusesTheSecondKey(
        () -> client.transaction(Request.create(), tx -> withTwoKeys(() -> write(this::byJdbc))));
  }
}
