package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.Handfast;
import dev.handfast.Message;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.Methods.Work;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.math.BigDecimal;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.DataSource;
import org.hibernate.Session;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.EntityManagerProxy;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.web.client.RestClient;

/**
 * Gives each test an account with 100 and an item with 10, and checks that nothing is left open.
 */
@Timeout(120)
abstract class ShopTestBase {
  final Shop shop = Shop.get();
  final ApplicationContext beans = shop.context;
  final Methods in = beans.getBean(Methods.class);
  final Accounts accounts = beans.getBean(Accounts.class);
  final Routes routes = beans.getBean(Routes.class);
  final CatchAll catchAll = beans.getBean(CatchAll.class);
  final Handfast hf = beans.getBean(Handfast.class);
  final HandfastTransactionManager transactions = beans.getBean(HandfastTransactionManager.class);
  final JdbcTemplate ledger = new JdbcTemplate(source("dataSource"));
  final JdbcTemplate stock = new JdbcTemplate(source("stockDataSource"));
  final JdbcTemplate notes = new JdbcTemplate(source("notesDataSource"));
  final EntityManager ledgerEntities = entities("entityManagerFactory");
  final EntityManager stockEntities = entities("stockUnit");
  final RestClient http = beans.getBean(RestClient.Builder.class).baseUrl(shop.url).build();
  final String id = UUID.randomUUID().toString();
  final List<String> heard = new CopyOnWriteArrayList<>();

  /** The application's own exception. */
  static final class Failure extends RuntimeException {
    private static final long serialVersionUID = 1L;
  }

  @BeforeEach
  void addRows() {
    shop.ledger.observer().update("INSERT INTO account VALUES (?, 100)", id);
    shop.stock.observer().update("INSERT INTO item VALUES (?, 10)", id);
    shop.proxy.paths.clear();
    routes.messages.clear();
  }

  @AfterEach
  void checkNothingIsLeft() throws SQLException {
    EntityHooks.reset();
    catchAll.status = 0;
    shop.proxy.afterLostCommit = null;
    assertEquals(Map.of(), TransactionSynchronizationManager.getResourceMap());
    assertFalse(TransactionSynchronizationManager.isSynchronizationActive());
    for (String name : List.of("dataSource", "stockDataSource", "notesDataSource")) {
      var pool = source(name).unwrap(HikariDataSource.class).getHikariPoolMXBean();
      assertEquals(0, pool == null ? 0 : pool.getActiveConnections(), name);
    }
  }

  DataSource source(String name) {
    return beans.getBean(name, DataSource.class);
  }

  private EntityManager entities(String unit) {
    return SharedEntityManagerCreator.createSharedEntityManager(
        beans.getBean(unit, EntityManagerFactory.class));
  }

  Session ledgerSession() {
    return ((EntityManagerProxy) ledgerEntities).getTargetEntityManager().unwrap(Session.class);
  }

  Account account() {
    return accounts.findById(id).orElseThrow();
  }

  /** Through JPA, so that nothing is sent before the flush. */
  void debit() {
    account().debit(BigDecimal.valueOf(30));
  }

  void debitBySql() {
    ledger.update("UPDATE account SET balance = balance - 30 WHERE id = ?", id);
  }

  void take() {
    stock.update("UPDATE item SET n = n - 1 WHERE id = ?", id);
  }

  void buy() {
    debit();
    take();
  }

  void deliver(String name) {
    transactions.current().deliver(name, "shop", Message.of("Note").data(name));
  }

  static Work thenFail(Work work) {
    return () -> {
      work.run();
      throw new Failure();
    };
  }

  /** Runs the work in a transaction that then rolls back. */
  void rolledBack(Work work) {
    assertThrows(Failure.class, () -> in.required(thenFail(work)));
  }

  /** The locks make it wait for the node's rollback, and fail if a branch stays open. */
  void assertBooks(int balance, int items) {
    String money = "SELECT balance FROM account WHERE id = ? FOR UPDATE";
    String count = "SELECT n FROM item WHERE id = ? FOR UPDATE";
    assertEquals(
        List.of(balance, items),
        List.of(
            observe(shop.ledger).queryForObject(money, Integer.class, id),
            observe(shop.stock).queryForObject(count, Integer.class, id)));
  }

  private static JdbcTemplate observe(TestDatabase database) {
    JdbcTemplate observer = database.observer();
    observer.setQueryTimeout(20);
    return observer;
  }

  int count(TestDatabase database, String table, String column, String value) {
    String query = "SELECT count(*) FROM " + table + " WHERE " + column + " = ?";
    return database.observer().queryForObject(query, Integer.class, value);
  }

  /** Notes in {@link #heard} each callback that tells an outcome. */
  void listen() {
    beans.publishEvent(new Listeners.AfterCommit(() -> heard.add("commit event")));
    beans.publishEvent(new Listeners.AfterRollback(() -> heard.add("rollback event")));
    listenForStatus();
  }

  void listenForStatus() {
    TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void afterCompletion(int status) {
            heard.add(List.of("committed", "rolled back", "unknown").get(status));
          }
        });
  }

  void assertHeardCommit() {
    assertEquals(List.of("commit event", "committed"), heard);
  }

  void assertHeardRollback() {
    assertEquals(List.of("rollback event", "rolled back"), heard);
  }

  /** Looks for the text in the failure and its causes. */
  static void assertSays(String text, Throwable failure) {
    for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
      if (String.valueOf(cause.getMessage()).contains(text)) {
        return;
      }
    }
    throw new AssertionError("no cause says: " + text, failure);
  }

  String post(String path) {
    return http.post().uri(path).retrieve().body(String.class);
  }
}
