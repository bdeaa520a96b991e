package dev.handfast.tests;

import static dev.handfast.tests.Bank.HF;
import static dev.handfast.tests.Bank.MARIADB;
import static dev.handfast.tests.Bank.MYSQL;
import static dev.handfast.tests.Bank.NODE;
import static dev.handfast.tests.Bank.POSTGRES;
import static dev.handfast.tests.Bank.SERVICE;
import static dev.handfast.tests.Bank.aborted;
import static dev.handfast.tests.Bank.accounts;
import static dev.handfast.tests.Bank.execute;
import static dev.handfast.tests.Bank.insert;
import static dev.handfast.tests.Bank.join;
import static dev.handfast.tests.Bank.name;
import static dev.handfast.tests.Bank.number;
import static dev.handfast.tests.Bank.resource;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.AbortedException;
import dev.handfast.AlreadyCommittedException;
import dev.handfast.Block;
import dev.handfast.Branch;
import dev.handfast.Message;
import dev.handfast.OpenTransaction;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.Sql;
import dev.handfast.ValueBlock;
import dev.handfast.internal.JsonObject;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.math.BigDecimal;
import java.sql.CallableStatement;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Ordinary JDBC code in a block: each write belongs to the transaction, or throws. */
class SessionsTest {
  private static final String EACH_DRIVER = "dev.handfast.tests.Bank#databases";

  private interface Use {
    void on(Connection connection) throws SQLException;
  }

  private final String gid = name();

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void libraryCodeThatClosesItsConnectionStaysInTheTransaction(TestDatabase database) {
    HF.transaction(
        Request.of(gid),
        tx -> {
          try (Connection connection = join(tx, database)) {
            assertFalse(connection.getAutoCommit());
            connection.setAutoCommit(false);
            execute(connection, insert(gid + "a"));
          }
          execute(join(tx, database), insert(gid + "b"));
          assertEquals(
              0, database.number("SELECT count(*) FROM account WHERE id LIKE '" + gid + "%'"));
        });
    assertEquals(2, accounts(database, gid));
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void noWayToEndTheTransactionStoresAnything(TestDatabase database) {
    List<Use> ways =
        List.of(
            Connection::commit,
            Connection::rollback,
            connection -> connection.setAutoCommit(true),
            connection -> connection.abort(Runnable::run),
            connection -> execute(connection, "/* done */ COMMIT"),
            connection -> connection.prepareStatement("rollback").execute(),
            connection -> connection.unwrap(Connection.class).commit(),
            connection -> connection.getMetaData().getConnection().commit(),
            connection ->
                connection
                    .createStatement()
                    .executeQuery("SELECT 1")
                    .getStatement()
                    .getConnection()
                    .commit(),
            connection -> {
              Statement batch = connection.createStatement();
              batch.addBatch("COMMIT");
              batch.executeBatch();
            });
    for (int at = 0; at < ways.size(); at++) {
      Use way = ways.get(at);
      String own = gid + at;
      aborted(
          own,
          tx -> {
            Connection connection = join(tx, database);
            execute(connection, insert(own + "a"));
            assertEquals(
                "25000", assertThrows(SQLException.class, () -> way.on(connection)).getSQLState());
            assertThrows(SQLException.class, () -> execute(connection, insert(own + "b")));
          });
      assertEquals(0, accounts(database, own));
    }
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void anIgnoredErrorHasTheEffectThatItHasInALocalTransaction(TestDatabase database) {
    Block block =
        tx -> {
          Connection connection = join(tx, database);
          execute(connection, insert(gid));
          assertThrows(SQLException.class, () -> execute(connection, insert(gid)));
        };
    if (database.isPostgres()) {
      aborted(gid, block);
    } else {
      HF.transaction(Request.of(gid), block);
    }
    assertEquals(database.isPostgres() ? 0 : 1, accounts(database, gid));
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void anIgnoredDeadlockStoresNothingAndIsTriedAgain(TestDatabase database) throws Exception {
    database.execute(insert(gid + "a"), insert(gid + "b"));
    CountDownLatch bothHoldOne = new CountDownLatch(2);
    AtomicInteger runs = new AtomicInteger();
    List<FutureTask<Result>> callers = new ArrayList<>();
    for (String order : List.of("ab", "ba")) {
      Block block =
          tx -> {
            Connection connection = join(tx, database);
            String update = "UPDATE account SET balance = balance + 1 WHERE id = '" + gid;
            int run = runs.incrementAndGet();
            execute(connection, update + order.charAt(0) + "'");
            bothHoldOne.countDown();
            bothHoldOne.await();
            try {
              execute(connection, update + order.charAt(1) + "'");
            } catch (SQLException ignored) {
              assertThrows(
                  SQLException.class, () -> execute(connection, insert(gid + "late" + run)));
            }
          };
      callers.add(new FutureTask<>(() -> HF.retry(Request.of(gid + order), 5, block)));
      new Thread(callers.get(callers.size() - 1)).start();
    }
    for (FutureTask<Result> caller : callers) {
      NODE.settle(caller.get().gid());
    }
    assertTrue(runs.get() > 2);
    assertEquals(
        204, database.number("SELECT sum(balance) FROM account WHERE id LIKE '" + gid + "%'"));
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void nothingOfABlockWorksAfterIt(TestDatabase database) throws Exception {
    List<org.junit.jupiter.api.function.Executable> late = new ArrayList<>();
    HF.transaction(
        Request.of(gid),
        tx -> {
          Connection connection = join(tx, database);
          execute(connection, insert(gid));
          PreparedStatement statement = connection.prepareStatement(insert(gid + "late"));
          ResultSet rows =
              connection
                  .createStatement(ResultSet.TYPE_FORWARD_ONLY, ResultSet.CONCUR_UPDATABLE)
                  .executeQuery("SELECT id, balance FROM account WHERE id = '" + gid + "'");
          rows.next();
          late.addAll(
              List.of(
                  () -> join(tx, database),
                  statement::execute,
                  rows::deleteRow,
                  connection::createStatement,
                  connection::commit));
        });
    assertThrows(IllegalStateException.class, late.remove(0));
    late.forEach(use -> assertEquals("25000", assertThrows(SQLException.class, use).getSQLState()));
    assertEquals(1, accounts(database, gid));
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void aSavepointTakesBackItsRowsAndDeliveries(TestDatabase database) {
    HF.transaction(
        Request.of(gid),
        tx -> {
          Connection connection = join(tx, database);
          Savepoint kept = connection.setSavepoint("a name; with signs");
          execute(connection, insert(gid + "a"));
          tx.deliver("kept", "mailer", Message.of("Kept").data(gid));
          Savepoint dropped = connection.setSavepoint();
          execute(connection, insert(gid + "b"));
          tx.deliver("dropped", "mailer", Message.of("Dropped").data(gid));
          assertThrows(SQLException.class, () -> execute(connection, insert(gid + "a")));
          connection.rollback(dropped);
          connection.releaseSavepoint(kept);
        });
    assertEquals(1, accounts(database, gid));
    assertEquals(
        List.of("Kept"),
        SERVICE.bodiesWith(gid).stream().map(body -> JsonObject.parse(body).text("type")).toList());
  }

  @Test
  void aDeliveryForAnAbortDoesNotWaitForItsSavepoint() {
    Block block =
        tx -> {
          join(tx, POSTGRES).setSavepoint();
          tx.add(
              Branch.delivery("sorry", "mailer")
                  .message(Message.of("No").data(gid))
                  .when("aborted"));
          throw new SQLException("no");
        };
    assertThrows(AbortedException.class, () -> HF.transaction(Request.of(gid), block));
    NODE.settle(gid);
    assertEquals(1, SERVICE.bodiesWith(gid).size());
  }

  @Test
  void aSerializationFailureOfMariaDbIsRetried() {
    Block block =
        tx -> {
          if (tx.gid().equals(gid)) {
            execute(join(tx, MARIADB), "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1020");
          }
        };
    assertEquals(gid + ":try2", HF.retry(Request.of(gid), 2, block).gid());
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void thePoolGetsItsConnectionBackAsItWas(TestDatabase database) throws Exception {
    String timeout =
        database.isPostgres()
            ? "SELECT setting::int FROM pg_settings WHERE name = 'statement_timeout'"
            : "SELECT @@wait_timeout";
    for (boolean autoCommit : List.of(true, false)) {
      try (HikariDataSource pool = database.newPool(1)) {
        pool.setAutoCommit(autoCommit);
        Callable<List<Object>> state =
            () -> {
              try (Connection connection = pool.getConnection()) {
                return List.of(
                    connection.getAutoCommit(),
                    connection.getTransactionIsolation(),
                    number(connection, timeout));
              }
            };
        List<Object> before = state.call();
        for (boolean commits : List.of(true, false)) {
          String own = gid + autoCommit + commits;
          try (OpenTransaction tx = HF.open(Request.of(own))) {
            Connection connection =
                tx.join("work", resource(database), pool, Connection.TRANSACTION_SERIALIZABLE);
            assertEquals(Connection.TRANSACTION_SERIALIZABLE, connection.getTransactionIsolation());
            assertThrows(
                SQLException.class,
                () -> connection.setTransactionIsolation(Connection.TRANSACTION_READ_COMMITTED));
            execute(connection, insert(own));
            if (commits) {
              tx.commit();
            }
          }
          assertEquals(commits ? 1 : 0, accounts(database, own));
          assertEquals(before, state.call());
        }
      }
    }
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void aConnectionIsKeptUnlessItWasUnwrapped(TestDatabase database) throws Exception {
    String id = database.isPostgres() ? "SELECT pg_backend_pid()" : "SELECT CONNECTION_ID()";
    Map<String, Class<?>> own =
        Map.of(
            "postgresql",
            org.postgresql.PGConnection.class,
            "mysql",
            com.mysql.cj.jdbc.JdbcConnection.class,
            "mariadb",
            org.mariadb.jdbc.Connection.class);
    List<Long> ids = new ArrayList<>();
    try (HikariDataSource pool = database.newPool(1)) {
      ValueBlock<Connection> noteId =
          tx -> {
            Connection connection = tx.join(resource(database), pool);
            ids.add(number(connection, id));
            return connection;
          };
      // If this thread stalls, the node commits the branch, and that costs the connection.
      while (ids.stream().distinct().count() == ids.size()) {
        assertTrue(ids.size() < 10, "each block has closed its connection");
        HF.compute(Request.create(), noteId);
      }
      Object unwrapped =
          HF.compute(Request.create(), tx -> noteId.run(tx).unwrap(own.get(database.toString())));
      assertTrue(((Connection) unwrapped).isClosed());
      HF.compute(Request.create(), noteId);
    }
    assertNotEquals(ids.get(ids.size() - 2), ids.get(ids.size() - 1));
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void plainDriversAndWrappedPoolsWork(TestDatabase database) throws Exception {
    try (HikariDataSource pool = database.newPool(1)) {
      for (DataSource source : List.of(database.plain(), wrapped(DataSource.class, pool))) {
        for (int run = 0; run < 2; run++) {
          String own = name();
          HF.transaction(
              Request.of(own), tx -> execute(tx.join(resource(database), source), insert(own)));
          assertEquals(1, accounts(database, own));
        }
      }
    }
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void theUsualOptionsOfTheDriversChangeNothing(TestDatabase database) {
    Map<String, String> options =
        Map.of(
            "postgresql", "&autosave=always&prepareThreshold=1",
            "mysql",
                "&useLocalSessionState=true&useLocalTransactionState=true&useServerPrepStmts=true",
            "mariadb", "&useServerPrepStmts=true&allowMultiQueries=true");
    try (HikariDataSource pool = database.newPool(1)) {
      pool.setJdbcUrl(database.jdbcUrl() + options.get(database.toString()));
      aborted(
          gid + "a",
          tx -> {
            tx.join(resource(database), pool).prepareStatement(insert(gid + "a")).execute();
            throw new IllegalStateException();
          });
      HF.transaction(
          Request.of(gid),
          tx -> tx.join(resource(database), pool).prepareStatement(insert(gid)).execute());
    }
    assertEquals(1, accounts(database, gid));
  }

  @Test
  void thePoolOfMariaDbsDriverWorks() throws SQLException {
    try (var pool =
        new org.mariadb.jdbc.MariaDbPoolDataSource(MARIADB.jdbcUrl() + "&maxPoolSize=1")) {
      for (int run = 0; run < 2; run++) {
        String own = name();
        HF.transaction(Request.of(own), tx -> execute(tx.join("stock", pool), insert(own)));
        assertEquals(1, accounts(MARIADB, own));
      }
    }
  }

  @Test
  void aDriverThatReconnectsWritesNothingOutsideTheTransaction() throws SQLException {
    var source = new com.mysql.cj.jdbc.MysqlDataSource();
    source.setURL(MYSQL.jdbcUrl() + "&autoReconnect=true");
    aborted(
        gid,
        tx -> {
          Connection connection = tx.join("stock", source);
          assertThrows(SQLException.class, () -> execute(connection, "KILL CONNECTION_ID()"));
          for (int run = 0; run < 3; run++) {
            String insert = insert(gid + run);
            assertThrows(SQLException.class, () -> execute(connection, insert));
          }
        });
    assertEquals(0, accounts(MYSQL, gid));
  }

  /** Hides the pool's classes, as tracing libraries do. */
  private static <T> T wrapped(Class<T> type, T target) {
    return type.cast(
        Proxy.newProxyInstance(
            SessionsTest.class.getClassLoader(),
            new Class<?>[] {type},
            (proxy, method, args) -> {
              try {
                Object result = method.invoke(target, args);
                return result instanceof Connection connection
                    ? wrapped(Connection.class, connection)
                    : result;
              } catch (InvocationTargetException e) {
                throw e.getCause();
              }
            }));
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void anInterruptAbortsAtOnceAndStaysSet(TestDatabase database) {
    Block returns = tx -> Thread.currentThread().interrupt();
    Block waits =
        tx -> {
          Thread.currentThread().interrupt();
          new CountDownLatch(1).await();
        };
    for (Block end : List.of(returns, waits)) {
      String own = name();
      AbortedException aborted =
          aborted(
              own,
              tx -> {
                execute(join(tx, database), insert(own));
                end.run(tx);
              });
      assertTrue(Thread.interrupted());
      assertInstanceOf(InterruptedException.class, aborted.getCause());
      assertEquals("aborted", NODE.settle(own));
      assertEquals(0, accounts(database, own));
    }
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void anAbortFromAnotherThreadStopsAStatementThatWaits(TestDatabase database) throws Exception {
    database.execute(insert(gid));
    String update = "UPDATE account SET balance = 0 WHERE id = '" + gid + "'";
    String running =
        database.isPostgres()
            ? "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'UPDATE%"
                + gid
                + "%'"
            : "SELECT count(*) FROM information_schema.processlist WHERE info LIKE 'UPDATE%"
                + gid
                + "%'";
    try (Connection holder = database.plain().getConnection();
        OpenTransaction tx = HF.open(Request.of(gid).deadline(Duration.ofHours(1)))) {
      holder.setAutoCommit(false);
      execute(holder, update);
      Connection connection = join(tx, database);
      FutureTask<SQLException> waiter =
          new FutureTask<>(
              () -> assertThrows(SQLException.class, () -> execute(connection, update)));
      new Thread(waiter).start();
      while (database.number(running) == 0) {
        assertFalse(waiter.isDone());
      }
      AbortedException aborted = tx.abort(null);
      SQLException stopped = waiter.get();
      assertNotEquals(1205, stopped.getErrorCode(), "the lock wait has timed out");
      assertSame(aborted, assertThrows(AbortedException.class, tx::commit));
    }
  }

  @ParameterizedTest
  @MethodSource(EACH_DRIVER)
  void batchesAndAResultThatIsLeftOpenWork(TestDatabase database) {
    BigDecimal exact = new BigDecimal("123456789012345678901234567890.0123456789");
    HF.transaction(
        Request.of(gid),
        tx -> {
          Connection connection = join(tx, database);
          PreparedStatement insert =
              connection.prepareStatement("INSERT INTO account VALUES (?, ?)");
          for (int at = 0; at < 3; at++) {
            insert.setString(1, gid + at);
            insert.setBigDecimal(2, exact);
            insert.addBatch();
          }
          insert.executeBatch();
          Statement streaming = connection.createStatement();
          streaming.setFetchSize(database == MYSQL ? Integer.MIN_VALUE : 1);
          ResultSet rows =
              streaming.executeQuery("SELECT balance FROM account WHERE id LIKE '" + gid + "%'");
          rows.next();
          assertEquals(exact, rows.getBigDecimal(1));
        });
    assertEquals(3, accounts(database, gid));
  }

  @Test
  void mysqlRefusesDdlAndRunsProcedures() {
    MYSQL.execute(
        "CREATE PROCEDURE " + gid + "(OUT n int) BEGIN " + insert(gid) + "; SET n = 7; END");
    aborted(
        gid + "ddl",
        tx -> assertThrows(SQLException.class, () -> execute(join(tx, MYSQL), "TRUNCATE account")));
    HF.transaction(
        Request.of(gid),
        tx -> {
          CallableStatement call = join(tx, MYSQL).prepareCall("{call " + gid + "(?)}");
          call.registerOutParameter(1, java.sql.Types.INTEGER);
          call.execute();
          assertEquals(7, call.getInt(1));
        });
    assertEquals(1, accounts(MYSQL, gid));
  }

  @Test
  void aCommitOnTheDriversOwnConnectionFailsAndAborts() {
    aborted(
        gid,
        tx -> {
          Connection connection = join(tx, POSTGRES);
          execute(connection, insert(gid + "a"));
          assertThrows(
              SQLException.class,
              ((Connection) connection.unwrap(org.postgresql.PGConnection.class))::commit);
          execute(connection, insert(gid + "b"));
        });
    assertEquals(0, accounts(POSTGRES, gid));
  }

  @Test
  void aFailedPrepareTakesBackTheSessionBeforeIt() {
    POSTGRES.execute("CREATE TABLE " + gid + " (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)");
    AbortedException aborted =
        aborted(
            gid,
            tx -> {
              execute(join(tx, MYSQL), insert(gid));
              execute(join(tx, POSTGRES), "INSERT INTO " + gid + " VALUES (1), (1)");
            });
    assertEquals("23505", assertInstanceOf(SQLException.class, aborted.getCause()).getSQLState());
    assertEquals(0, accounts(MYSQL, gid));
  }

  @Test
  void aFailedJoinAbortsAlthoughItIsCaught() {
    aborted(
        gid,
        tx -> {
          execute(join(tx, MYSQL), insert(gid));
          assertThrows(SQLException.class, () -> tx.join("ledger", MARIADB.pool()));
        });
    assertEquals(0, accounts(MYSQL, gid));
    aborted(
        name(),
        tx -> {
          join(tx, MYSQL);
          assertThrows(IllegalArgumentException.class, () -> join(tx, MARIADB));
        });
    assertThrows(
        AbortedException.class,
        () -> HF.transaction(Request.create().sessions("ledger"), tx -> {}));
  }

  @Test
  void anErrorAbortsAndPassesUnchanged() {
    StackOverflowError error = new StackOverflowError();
    assertSame(
        error,
        assertThrows(
            Error.class,
            () ->
                HF.transaction(
                    Request.of(gid),
                    tx -> {
                      execute(join(tx, POSTGRES), insert(gid));
                      throw error;
                    })));
    assertEquals("aborted", NODE.settle(gid));
  }

  @Test
  void aCommittedTransactionStaysCommitted() {
    try (OpenTransaction tx = HF.open(Request.of(gid))) {
      assertSame(tx.commit(), tx.commit());
      assertThrows(IllegalStateException.class, () -> tx.abort(null));
    }
    assertTrue(
        assertThrows(AlreadyCommittedException.class, () -> HF.open(Request.of(gid)))
            .result()
            .repeated());
  }

  @Test
  void sqlArgumentsKeepTheirDigitsAndText() {
    BigDecimal exact = new BigDecimal("123456789012345678901234567890.0123456789");
    HF.run(
        Request.of(gid)
            .branches(
                Branch.prepare("a", "ledger")
                    .sql(
                        Sql.of("INSERT INTO account VALUES ($1, $2)", gid + "{{a}}", exact)
                            .rows(1)),
                Branch.prepare("b", "stock")
                    .sql(
                        Sql.of(
                            "INSERT INTO account VALUES (?, ?)", gid + "{{a}}", Long.MAX_VALUE))));
    NODE.settle(gid);
    String count = "SELECT count(*) FROM account WHERE id = '" + gid + "{{a}}' AND balance = ";
    assertEquals(
        List.of(1L, 1L),
        List.of(POSTGRES.number(count + exact), MYSQL.number(count + Long.MAX_VALUE)));
  }
}
