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
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;

/** The application's own DelegatingDataSource sets a tenant's schema on a pool that is a bean. */
class SchemaWrapperTest extends ShopTestBase {
  private static final String QUERY = "SELECT current_setting('search_path')";

  private String tenant = "one";
  private boolean usesSql;
  private final AnnotationConfigApplicationContext context =
      LocalTransactionsTest.start(
          Map.of("handfast.url", shop.proxy.url(), "handfast.resources.pool", "ledger"),
          this::addBeans);

  private final class Wrapper extends DelegatingDataSource {
    Wrapper(DataSource pool) {
      super(pool);
    }

    @Override
    public Connection getConnection() throws SQLException {
      Connection connection = super.getConnection();
      if (usesSql) {
        try (var set = connection.prepareStatement("SELECT set_config('search_path', ?, false)")) {
          set.setString(1, tenant);
          set.execute();
        }
      } else {
        connection.setSchema(tenant);
      }
      return connection;
    }
  }

  private void addBeans(AnnotationConfigApplicationContext own) {
    own.registerBean(
        "pool", DataSource.class, () -> new DriverManagerDataSource(shop.ledger.jdbcUrl()));
    own.registerBean(Wrapper.class, () -> new Wrapper(own.getBean("pool", DataSource.class)));
    own.registerBean(
        LocalContainerEntityManagerFactoryBean.class,
        () -> {
          var unit = new LocalContainerEntityManagerFactoryBean();
          unit.setDataSource(own.getBean(Wrapper.class));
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
    heard.add(new JdbcTemplate(context.getBean(Wrapper.class)).queryForObject(QUERY, String.class));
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
      work.run();
    }
  }

  private void assertRefusesTheSecondKey(Work work) {
    for (boolean sql : List.of(false, true)) {
      usesSql = sql;
      heard.clear();
      assertSays("keep one key", assertThrows(RuntimeException.class, work::run));
      assertEquals(List.of("one", "one"), heard);
    }
  }

  @Test
  void aMethodNeverReachesASecondSchema() throws Exception {
    write(() -> withTwoKeys(this::byJdbc));
    assertEquals(List.of("one", "one", "one"), heard);
    assertRefusesTheSecondKey(() -> write(() -> withTwoKeys(this::byJpa)));
  }

  @Test
  void aBlockRefusesASecondTenant() {
    Handfast client = context.getBean(Handfast.class);
    assertRefusesTheSecondKey(
        () -> client.transaction(Request.create(), tx -> withTwoKeys(() -> write(this::byJdbc))));
  }
}
