package dev.handfast.tests;

import static dev.handfast.tests.Bank.execute;
import static dev.handfast.tests.Bank.insert;
import static dev.handfast.tests.Bank.name;
import static dev.handfast.tests.Bank.number;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.AbortedException;
import dev.handfast.Block;
import dev.handfast.Handfast;
import dev.handfast.OpenTransaction;
import dev.handfast.Request;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.test.HandfastNode;
import java.sql.Array;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.postgresql.jdbc.PgConnection;

/** What depends on the drivers when a block has a leased gid. */
class LeasesTest {
  private static final TestDatabase POSTGRES = TestDatabase.postgres(0);
  private static final TestDatabase MYSQL = TestDatabase.mysql();
  private static final TestDatabase OTHER = TestDatabase.postgres(1);
  private static final String GUARDS = "SELECT count(*) FROM pg_cursors WHERE is_holdable";

  @RegisterExtension
  static HandfastNode node =
      HandfastNode.builder()
          .resource("ledger", POSTGRES.address())
          .resource("stock", MYSQL.address())
          .resource("other", OTHER.address())
          .setting("resources.ledger.may_decide", "true")
          .setting("resources.stock.may_decide", "true")
          .build();

  static {
    for (TestDatabase database : List.of(POSTGRES, MYSQL, OTHER)) {
      database.execute("CREATE TABLE account (id varchar(64) PRIMARY KEY, balance int)");
    }
    POSTGRES.execute("CREATE TABLE note (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)");
  }

  private final String id = name();

  private static String resource(TestDatabase database) {
    return database.isPostgres() ? "ledger" : "stock";
  }

  static List<TestDatabase> databases() {
    return List.of(POSTGRES, MYSQL, MYSQL.through("mariadb"));
  }

  private static OpenTransaction leased(TestDatabase database, Handfast.Builder builder) {
    Request request = Request.create().sessions("other", resource(database));
    OpenTransaction tx = builder.build().open(request);
    assertTrue(tx.gid().contains("-8f45-"), tx.gid());
    return tx;
  }

  private static OpenTransaction leased(TestDatabase database) {
    return leased(database, Handfast.builder(node.url()).token(""));
  }

  /** The lock makes it wait for the node's end of a branch. */
  private List<Long> accounts(TestDatabase database) {
    return Stream.of(database, OTHER)
        .map(
            one -> {
              String row = "INSERT INTO account VALUES ('" + id + "', 0) ";
              one.execute(
                  row
                      + (one.isPostgres()
                          ? "ON CONFLICT DO NOTHING"
                          : "ON DUPLICATE KEY UPDATE id = id"));
              return one.number("SELECT balance / 100 FROM account WHERE id = '" + id + "'");
            })
        .toList();
  }

  private static List<Object> state(TestDatabase database, HikariDataSource pool)
      throws SQLException {
    String timeout =
        database.isPostgres()
            ? "SELECT setting::int FROM pg_settings WHERE name = 'statement_timeout'"
            : "SELECT @@wait_timeout";
    try (Connection connection = pool.getConnection()) {
      return List.of(
          connection.getAutoCommit(),
          number(connection, timeout),
          connectionId(database, connection));
    }
  }

  private static long connectionId(TestDatabase database, Connection connection)
      throws SQLException {
    return number(
        connection, database.isPostgres() ? "SELECT pg_backend_pid()" : "SELECT CONNECTION_ID()");
  }

  @ParameterizedTest
  @MethodSource("databases")
  void thePoolGetsItsConnectionBackWhoeverDecides(TestDatabase database) throws SQLException {
    for (boolean decides : List.of(true, false)) {
      for (boolean autoCommit : List.of(true, false)) {
        // If this thread stalls, the node commits the branch, and that costs the connection.
        for (int tries = 1; !keepsConnection(database, decides, autoCommit); tries++) {
          assertTrue(tries < 5, "each block has closed its connection");
        }
      }
    }
  }

  private boolean keepsConnection(TestDatabase database, boolean decides, boolean autoCommit)
      throws SQLException {
    String own = name();
    try (HikariDataSource pool = database.newPool(1);
        OpenTransaction tx = leased(database)) {
      pool.setAutoCommit(autoCommit);
      List<Object> before = state(database, pool);
      if (!decides) {
        tx.join("other", OTHER.pool());
      }
      execute(tx.join(resource(database), pool), insert(own));
      execute(tx.join("other", OTHER.pool()), insert(own));
      assertNull(tx.commit().output("other", Object.class));
      for (TestDatabase one : List.of(database, OTHER)) {
        assertEquals(1, one.number("SELECT count(*) FROM account WHERE id = '" + own + "'"));
      }
      List<Object> after = state(database, pool);
      assertEquals(before.subList(0, 2), after.subList(0, 2));
      return before.equals(after);
    }
  }

  @Test
  void concurrentTracedFirstBlocksAreDecidedByTheirDatabase() {
    String sampled = "00-" + "1".repeat(32) + "-" + "2".repeat(16) + "-01";
    Handfast hf =
        Handfast.builder(node.url()).token("").trace(() -> Map.of("traceparent", sampled)).build();
    // PostgreSQL cannot prepare this block.
    Block block = tx -> execute(tx.join("ledger", POSTGRES.pool()), "NOTIFY paid");
    Supplier<String> run = () -> hf.transaction(Request.create(), block).gid();
    List<CompletableFuture<String>> gids =
        Stream.generate(() -> CompletableFuture.supplyAsync(run, task -> new Thread(task).start()))
            .limit(4)
            .toList();
    assertEquals(4, gids.stream().map(CompletableFuture::join).distinct().count());
  }

  private interface WayToDriver {
    Connection from(Connection handle) throws SQLException;
  }

  static List<WayToDriver> waysToDriver() {
    return List.of(
        handle -> handle.unwrap(PgConnection.class),
        handle -> {
          Array array = handle.createArrayOf("int4", new Integer[] {1});
          return array.getResultSet().getStatement().getConnection();
        },
        handle -> {
          Savepoint savepoint = handle.setSavepoint();
          Connection raw = handle.unwrap(PgConnection.class);
          handle.rollback(savepoint);
          return raw;
        });
  }

  @ParameterizedTest
  @MethodSource("waysToDriver")
  void theServerRefusesACommitOnceTheApplicationCanSendOne(WayToDriver way) throws SQLException {
    try (OpenTransaction tx = leased(POSTGRES)) {
      Connection handle = tx.join("ledger", POSTGRES.pool());
      execute(handle, insert(id));
      execute(tx.join("other", OTHER.pool()), insert(id));
      assertEquals(0, number(handle, GUARDS));
      Connection raw = way.from(handle);
      assertThrows(SQLException.class, raw::commit);
      assertThrows(AbortedException.class, tx::commit);
    }
    assertEquals(List.of(0L, 0L), accounts(POSTGRES));
  }

  @Test
  void workAfterAFailedTransactionWithoutAGuardDoesNotCommit() throws SQLException {
    try (OpenTransaction tx = leased(POSTGRES)) {
      Connection handle = tx.join("ledger", POSTGRES.pool());
      execute(tx.join("other", OTHER.pool()), insert(id));
      assertThrows(SQLException.class, () -> execute(handle, "SELECT 1 / 0"));
      Connection raw = handle.unwrap(PgConnection.class);
      raw.rollback();
      execute(raw, insert(id));
      assertThrows(AbortedException.class, tx::commit);
    }
    assertEquals(List.of(0L, 0L), accounts(POSTGRES));
  }

  @Test
  void sessionsWithALateGuardDecideAndPrepare() throws SQLException {
    try (OpenTransaction tx = leased(POSTGRES)) {
      for (Connection handle :
          List.of(tx.join("ledger", POSTGRES.pool()), tx.join("other", OTHER.pool()))) {
        execute(handle, insert(id));
        handle.rollback(handle.setSavepoint());
        assertEquals(1, number(handle, GUARDS));
      }
      tx.commit();
    }
    assertEquals(List.of(1L, 1L), accounts(POSTGRES));
  }

  @Test
  void aRefusedDecisionAbortsWithTheDatabasesError() throws SQLException {
    try (OpenTransaction tx = leased(POSTGRES)) {
      execute(
          tx.join("ledger", POSTGRES.pool()), insert(id) + "; INSERT INTO note VALUES (1), (1)");
      execute(tx.join("other", OTHER.pool()), insert(id));
      Throwable cause = assertThrows(AbortedException.class, tx::commit).getCause();
      assertEquals("23505", assertInstanceOf(SQLException.class, cause).getSQLState());
    }
    assertEquals(List.of(0L, 0L), accounts(POSTGRES));
  }

  private void workAndLoseTheConnection(OpenTransaction tx, TestDatabase database)
      throws SQLException {
    Connection first = tx.join(resource(database), database.pool());
    execute(first, insert(id));
    execute(tx.join("other", OTHER.pool()), insert(id));
    String end = database.isPostgres() ? "SELECT pg_terminate_backend(%d, 60000)" : "KILL %d";
    database.execute(end.formatted(connectionId(database, first)));
  }

  @ParameterizedTest
  @MethodSource("databases")
  void theNodeTellsWhatADecisionWithoutAResponseHasDone(TestDatabase database) throws SQLException {
    try (OpenTransaction tx = leased(database)) {
      workAndLoseTheConnection(tx, database);
      assertInstanceOf(
          SQLException.class, assertThrows(AbortedException.class, tx::commit).getCause());
    }
    assertEquals(List.of(0L, 0L), accounts(database));
  }

  @Test
  void withoutTheNodeThatIsUnknown() throws SQLException {
    var token = new AtomicReference<>("");
    try (OpenTransaction tx =
        leased(POSTGRES, Handfast.builder(node.url()).tokenSupplier(token::get))) {
      workAndLoseTheConnection(tx, POSTGRES);
      token.set("\0");
      assertThrows(UnknownOutcomeException.class, tx::commit);
      node.client().cancel(tx.gid(), "the test is over");
    }
    assertEquals(List.of(0L, 0L), accounts(POSTGRES));
  }
}
