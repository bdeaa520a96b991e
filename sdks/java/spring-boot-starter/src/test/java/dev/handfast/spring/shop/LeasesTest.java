package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.spring.HandfastTransactionManager;
import dev.handfast.spring.shop.Methods.Work;
import dev.handfast.spring.shop.ShopTestBase.Failure;
import dev.handfast.test.HandfastNode;
import java.io.IOException;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.TransactionDefinition;

/** A transaction that has begun locally goes on under a leased gid. Both databases may decide. */
@Timeout(120)
class LeasesTest {
  private static TestDatabase ledgerDatabase;
  private static TestDatabase stockDatabase;
  private static HandfastNode node;
  private static NodeProxy proxy;

  private final String id = UUID.randomUUID().toString();
  private AnnotationConfigApplicationContext context;
  private JdbcTemplate ledger;
  private JdbcTemplate stock;

  @BeforeAll
  static void startNode() throws IOException, SQLException {
    ledgerDatabase = new TestDatabase("HANDFAST_TEST_POSTGRES", 0);
    stockDatabase = new TestDatabase("HANDFAST_TEST_MYSQL", 0);
    ledgerDatabase.observer().execute("CREATE TABLE note (id text UNIQUE INITIALLY DEFERRED)");
    stockDatabase.observer().execute("CREATE TABLE note (id varchar(64) PRIMARY KEY)");
    node =
        HandfastNode.builder()
            .resource("ledger", ledgerDatabase.nodeAddress())
            .resource("stock", stockDatabase.nodeAddress())
            .setting("resources.ledger.may_decide", "true")
            .setting("resources.stock.may_decide", "true")
            .build();
    proxy = new NodeProxy(node.url());
  }

  @AfterAll
  static void stopNode() throws SQLException {
    node.close();
    ledgerDatabase.close();
    stockDatabase.close();
  }

  @BeforeEach
  void start() {
    proxy.paths.clear();
    Map<String, Object> properties =
        Map.of(
            "handfast.url", proxy.url(),
            "handfast.resources.ledger", "ledger",
            "handfast.resources.stock", "stock");
    context =
        LocalTransactionsTest.start(
            properties,
            beans -> {
              beans.registerBean("ledger", DataSource.class, () -> pool(ledgerDatabase));
              beans.registerBean("stock", DataSource.class, () -> pool(stockDatabase));
            });
    ledger = new JdbcTemplate(context.getBean("ledger", DataSource.class));
    stock = new JdbcTemplate(context.getBean("stock", DataSource.class));
  }

  private static DataSource pool(TestDatabase database) {
    var pool = new HikariDataSource();
    pool.setJdbcUrl(database.jdbcUrl());
    pool.setMaximumPoolSize(1);
    return pool;
  }

  @AfterEach
  void stop() {
    context.close();
  }

  /** With a timeout, of which each transaction has another rest when it needs a gid. */
  private void run(Work work) throws Exception {
    Trial.run(context.getBean(HandfastTransactionManager.class), it -> it.setTimeout(60), work);
  }

  private void note(JdbcTemplate sql) {
    sql.update("INSERT INTO note VALUES (?)", id);
  }

  private void assertNotes(int inLedger, int inStock) {
    String count = "SELECT count(*) FROM note WHERE id = ?";
    assertEquals(inLedger, ledger.queryForObject(count, Integer.class, id));
    // It waits for the node's rollback.
    assertEquals(inStock, stock.queryForObject(count + " FOR UPDATE", Integer.class, id));
  }

  @Test
  void theFirstDatabaseDecidesAfterASavepointHasTakenItsMark() throws Exception {
    var manager = context.getBean(HandfastTransactionManager.class);
    Work nested = ShopTestBase.thenFail(() -> note(stock));
    int propagation = TransactionDefinition.PROPAGATION_NESTED;
    run(
        () -> {
          note(ledger);
          assertThrows(
              Failure.class,
              () -> Trial.run(manager, it -> it.setPropagationBehavior(propagation), nested));
          note(stock);
        });
    assertNotes(1, 1);
  }

  @Test
  void aConstraintThatRefusesTheDecisionHasSpringsException() {
    Work work = () -> List.of(ledger, ledger, stock).forEach(this::note);
    assertThrows(DataIntegrityViolationException.class, () -> run(work));
    assertNotes(0, 0);
  }

  @Test
  void earlierWorkSurvivesALeaseThatDoesNotFit() throws Exception {
    JdbcTemplate admin = ledgerDatabase.observer();
    // Only the sessions of a lease have a deadline in their name.
    admin.execute(
        "ALTER TABLE handfast_marker ADD CONSTRAINT no_lease"
            + " CHECK (current_setting('application_name') !~ ' [0-9]+$') NOT VALID");
    try {
      run(() -> List.of(ledger, stock).forEach(this::note));
    } finally {
      admin.execute("ALTER TABLE handfast_marker DROP CONSTRAINT no_lease");
    }
    assertNotes(1, 1);
    assertOpened();
  }

  @Test
  void mysqlBeginsOnAnotherConnectionIfTheLeaseFails() throws Exception {
    // The pool does not know that this connection is in a transaction, where XA cannot begin.
    stock.execute("START TRANSACTION");
    run(() -> List.of(stock, ledger).forEach(this::note));
    assertNotes(1, 1);
    assertOpened();
  }

  private static void assertOpened() {
    assertTrue(proxy.verbs().contains("open"), proxy.paths.toString());
  }

  @Test
  void theFirstMethodOfAClientIsDecidedByItsDatabase() throws Exception {
    run(
        () -> {
          ledger.execute("NOTIFY noted");
          List.of(ledger, stock).forEach(this::note);
        });
    assertEquals(List.of("transactions", "session-leases"), proxy.verbs());
    assertNotes(1, 1);
  }

  @Test
  void aRoleThatCannotWriteMarksMayBeTakenBeforeTheSecondDatabase() throws Exception {
    String role = "tenant_" + id.substring(0, 8);
    ledger.execute("CREATE ROLE " + role + "; GRANT INSERT ON note TO " + role);
    run(
        () -> {
          ledger.execute("SET LOCAL ROLE " + role);
          note(ledger);
          note(stock);
          assertEquals(role, ledger.queryForObject("SELECT current_user", String.class));
        });
    assertNotes(1, 1);
    assertEquals("none", ledger.queryForObject("SHOW role", String.class));
  }
}
