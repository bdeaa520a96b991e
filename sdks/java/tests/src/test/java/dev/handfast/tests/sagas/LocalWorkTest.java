package dev.handfast.tests.sagas;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.AbortedException;
import dev.handfast.Message;
import dev.handfast.event.EventFilter;
import dev.handfast.event.ReadModel;
import dev.handfast.service.Database;
import dev.handfast.service.Refused;
import dev.handfast.tests.TestDatabase;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** The isolation level and the rights with which the SDK uses an application's database. */
class LocalWorkTest extends WorkerTestBase {
  private static final String DATABASES = "dev.handfast.tests.sagas.Stage#databases";

  /** Both runs count before either inserts, so at a weaker level each would see none. */
  @ParameterizedTest
  @MethodSource(DATABASES)
  void aConflictOfSerializableStepsIsRetried(TestDatabase database) throws SQLException {
    database.execute("CREATE TABLE " + name + " (seen bigint)");
    var haveCounted = new CountDownLatch(2);
    Database pool = Database.of(database.pool());
    saga.transaction(
            "count",
            pool,
            (db, call) -> {
              seen.add("attempt");
              var rows = db.createStatement().executeQuery("SELECT count(*) FROM " + name);
              rows.next();
              long count = rows.getLong(1);
              haveCounted.countDown();
              haveCounted.await();
              try {
                db.createStatement().execute("INSERT INTO " + name + " VALUES (" + count + ")");
              } catch (SQLException e) {
                throw new Refused("an application that takes each error for a refusal");
              }
            })
        .isolation(Connection.TRANSACTION_SERIALIZABLE);
    var levels = new CopyOnWriteArrayList<Integer>();
    saga.afterCommit("tell", pool, (db, call) -> levels.add(db.getTransactionIsolation()))
        .isolation(Connection.TRANSACTION_SERIALIZABLE);
    node.worker(saga);
    List<String> gids = List.of(name + "-a", name + "-b");
    gids.forEach(gid -> saga.start(hf, gid, new Job(List.of())));
    gids.forEach(gid -> assertEquals("committed", node.fastForward(gid)));

    assertEquals(2, database.number("SELECT count(*) FROM " + name));
    assertEquals(1, database.number("SELECT sum(seen) FROM " + name));
    assertTrue(seen.size() > 2);
    assertEquals(Set.of(Connection.TRANSACTION_SERIALIZABLE), Set.copyOf(levels));
    assertFalse(saga.definition().contains("isolation"));
    try (Connection returned = database.pool().getConnection()) {
      assertNotEquals(Connection.TRANSACTION_SERIALIZABLE, returned.getTransactionIsolation());
    }
  }

  @Test
  void aStepWritesToTheOutboxTableWithItsCommit() throws SQLException {
    TestDatabase database = Stage.postgres();
    Database pool = Database.of(database.pool());
    pool.installOutbox();
    saga.transaction(
        "tell",
        pool,
        (db, call) -> {
          hf.withCommit(db).deliver("events", Message.of("Told").to(name));
          if (call.input().items().isEmpty()) {
            throw new Refused("nothing to tell");
          }
        });
    node.worker(saga);
    submit().await();
    assertThrows(AbortedException.class, () -> saga.run(hf, name + "-2", new Job(List.of())));
    String rows = "SELECT count(*) FROM handfast_outbox o WHERE o::text LIKE '%" + name + "%'";
    assertEquals(1, database.number(rows));
  }

  @Test
  void anIsolationNeedsATransactionAndAKnownLevel() throws SQLException {
    var mail = saga.afterCommit("mail", call -> {});
    int level = Connection.TRANSACTION_SERIALIZABLE;
    assertHas(
        assertThrows(IllegalArgumentException.class, () -> mail.isolation(level)), "Database");
    var step = saga.transaction("open", Database.of(Stage.postgres().pool()), (db, call) -> {});
    assertHas(assertThrows(IllegalArgumentException.class, () -> step.isolation(3)), "must be");
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void tablesThatExistNeedNoRightToCreate(boolean isPostgres) throws SQLException {
    TestDatabase database = isPostgres ? TestDatabase.postgres(0) : TestDatabase.mysql();
    String rights = "GRANT SELECT, INSERT, UPDATE, DELETE ON ";
    if (isPostgres) {
      database.execute(
          "CREATE USER " + name + " PASSWORD 'secret'",
          "REVOKE CREATE ON SCHEMA public FROM PUBLIC",
          "ALTER DEFAULT PRIVILEGES " + rights + "TABLES TO " + name);
    } else {
      database.execute("CREATE USER " + name + " IDENTIFIED BY 'secret'", rights + "* TO " + name);
    }
    try (HikariDataSource pool = database.newPool(1)) {
      String login = "user=" + name + "&password=secret";
      pool.setJdbcUrl(database.jdbcUrl().replaceFirst("user=[^&]*(&password=[^&]*)?", login));
      Database limited = Database.of(pool);
      assertHas(
          assertThrows(SQLException.class, () -> useTables(limited)), "handfast tables --for");
      useTables(Database.of(database.pool()));
      useTables(limited);
    } finally {
      if (isPostgres) {
        database.execute("DROP OWNED BY " + name);
      }
      database.execute("DROP USER " + name);
    }
  }

  private void useTables(Database database) throws SQLException {
    ReadModel.of(hf, name, EventFilter.all(), database, (db, event) -> {}).catchUp();
    database.install();
    database.installOutbox();
  }
}
