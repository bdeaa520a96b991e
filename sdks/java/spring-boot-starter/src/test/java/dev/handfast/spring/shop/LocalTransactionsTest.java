package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.Handfast;
import dev.handfast.spring.HandfastAutoConfiguration;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.Methods.Work;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.UnexpectedRollbackException;

/** A transaction is local until its second participant appears. */
class LocalTransactionsTest extends ShopTestBase {
  static AnnotationConfigApplicationContext start(
      Map<String, Object> properties, Consumer<AnnotationConfigApplicationContext> addBeans) {
    var context = new AnnotationConfigApplicationContext();
    context
        .getEnvironment()
        .getPropertySources()
        .addFirst(new MapPropertySource("test", properties));
    addBeans.accept(context);
    context.register(HandfastAutoConfiguration.class);
    context.refresh();
    return context;
  }

  @Test
  void oneDatabaseNeedsNoNodeAndASecondBringsIt() throws Exception {
    in.required(this::debit);
    assertEquals(List.of(), shop.proxy.paths);
    in.required(this::buy);
    assertNotEquals(List.of(), shop.proxy.paths);
    assertBooks(40, 9);
  }

  @Test
  void whatCannotBePreparedCommitsNothing() {
    Work work =
        () -> {
          debitBySql();
          ledger.execute("NOTIFY paid");
          take();
        };
    assertSays("NOTIFY", assertThrows(UnexpectedRollbackException.class, () -> in.required(work)));
    assertBooks(100, 10);
  }

  @Test
  void nestedTakesBackBothDatabasesAndItsDeliveries() throws Exception {
    Work inner =
        () -> {
          debitBySql();
          take();
          deliver("dropped");
        };
    in.required(
        () -> {
          debit();
          assertThrows(Failure.class, () -> in.nested(thenFail(inner)));
          in.nested(this::take);
          deliver("kept");
        });
    shop.settleLastCommit();
    assertEquals(1, routes.messages.size());
    assertBooks(70, 9);
  }

  @Test
  void nestedRollsEverythingBackIfASavepointCannotUndoIt() {
    for (Work inner : List.<Work>of(this::debit, () -> deliver("sent"))) {
      Work work =
          () -> {
            assertThrows(Failure.class, () -> in.nested(thenFail(inner)));
            take();
          };
      assertSays(
          "NESTED", assertThrows(UnexpectedRollbackException.class, () -> in.required(work)));
    }
    assertBooks(100, 10);
  }

  @Test
  void mysqlIsLocalIfListedOrIfTheNodeIsAway() throws Exception {
    String away = "http://127.0.0.1:" + Shop.freePort();
    for (String listed : List.of("pool", "")) {
      String node = listed.isEmpty() ? away : shop.proxy.url();
      Map<String, Object> properties =
          Map.of(
              "handfast.url",
              node,
              "handfast.resources.pool",
              "stock",
              "handfast.local-first",
              listed);
      try (var pool = new HikariDataSource();
          var context =
              start(
                  properties,
                  beans -> {
                    beans.registerBean("pool", DataSource.class, () -> pool);
                    beans.registerBean(
                        Handfast.Builder.class,
                        () -> Handfast.builder(node).timeout(Duration.ZERO));
                  })) {
        pool.setJdbcUrl(shop.stock.jdbcUrl());
        pool.setMaximumPoolSize(1);
        var manager = context.getBean(HandfastTransactionManager.class);
        var sql = new JdbcTemplate(context.getBean(DataSource.class));
        Work take = () -> sql.update("UPDATE item SET n = n - 1 WHERE id = ?", id);
        Long connection = sql.queryForObject("SELECT CONNECTION_ID()", Long.class);
        Trial.run(manager, options -> {}, take);
        Work both =
            () -> {
              take.run();
              manager.current();
            };
        assertThrows(
            IllegalTransactionStateException.class, () -> Trial.run(manager, options -> {}, both));
        assertEquals(connection, sql.queryForObject("SELECT CONNECTION_ID()", Long.class));
      }
    }
    assertEquals(List.of(), shop.proxy.paths);
    assertBooks(100, 8);
  }

  @Test
  void mysqlAloneIsNeverPreparedAndOutlastsTheNode() throws Exception {
    String node = shop.proxy.url();
    try (var pool = new HikariDataSource();
        var context =
            start(
                Map.of("handfast.url", node, "handfast.resources.pool", "stock"),
                beans -> {
                  beans.registerBean("pool", DataSource.class, () -> pool);
                  beans.registerBean(
                      Handfast.Builder.class, () -> Handfast.builder(node).timeout(Duration.ZERO));
                })) {
      pool.setJdbcUrl(shop.stock.jdbcUrl());
      pool.setMaximumPoolSize(1);
      var manager = context.getBean(HandfastTransactionManager.class);
      var sql = new JdbcTemplate(context.getBean(DataSource.class));
      Work take = () -> sql.update("UPDATE item SET n = n - 1 WHERE id = ?", id);
      Long connection = sql.queryForObject("SELECT CONNECTION_ID()", Long.class);
      Trial.run(manager, options -> {}, take);
      shop.proxy.isCut = true;
      Trial.run(manager, options -> {}, take);
      Trial.run(manager, options -> {}, take);
      // The lost `:abort` ends the lease, so the last method has none.
      assertThrows(Failure.class, () -> Trial.run(manager, options -> {}, thenFail(take)));
      Trial.run(manager, options -> {}, take);
      assertEquals(connection, sql.queryForObject("SELECT CONNECTION_ID()", Long.class));
      assertEquals("0", sql.queryForMap("SHOW SESSION STATUS LIKE 'Com_xa_prepare'").get("Value"));
    } finally {
      shop.proxy.isCut = false;
    }
    assertBooks(100, 6);
  }

  @Test
  void mysqlFirstNeedsTheNodeOnlyForASecondDatabase() throws Exception {
    in.required(this::take);
    shop.proxy.paths.remove("/v1/session-leases");
    assertEquals(List.of(), shop.proxy.paths);
    in.required(
        () -> {
          take();
          debitBySql();
        });
    shop.proxy.paths.remove("/v1/session-leases");
    assertEquals(List.of("open", "branches", "commit", "commit"), shop.proxy.verbs());
    assertBooks(70, 8);
  }

  @Test
  void readOnlyReadsTheReplicaWhetherThePoolsAreBeansOrNot() throws Exception {
    DataSource primary = new DriverManagerDataSource(shop.ledger.jdbcUrl());
    DataSource replica = new DriverManagerDataSource(shop.notes.jdbcUrl());
    String query = "SELECT current_database()";
    String primaryName = ledger.queryForObject(query, String.class);
    for (boolean areBeans : new boolean[] {false, true}) {
      Consumer<AnnotationConfigApplicationContext> addBeans =
          beans -> {
            beans.registerBean("primary", DataSource.class, () -> primary);
            beans.registerBean("replica", DataSource.class, () -> replica);
            beans.registerBean(
                "lazy",
                DataSource.class,
                () -> {
                  var lazy = new LazyConnectionDataSourceProxy();
                  lazy.setTargetDataSource(
                      areBeans ? (DataSource) beans.getBean("primary") : primary);
                  lazy.setReadOnlyDataSource(
                      areBeans ? (DataSource) beans.getBean("replica") : replica);
                  return lazy;
                });
          };
      try (var context = start(Map.of(), addBeans)) {
        var manager = context.getBean(HandfastTransactionManager.class);
        var sql = new JdbcTemplate(context.getBean("lazy", DataSource.class));
        Trial.run(
            manager,
            options -> options.setReadOnly(true),
            () -> assertNotEquals(primaryName, sql.queryForObject(query, String.class)));
        Trial.run(
            manager,
            options -> {},
            () -> assertEquals(primaryName, sql.queryForObject(query, String.class)));
      }
    }
  }
}
