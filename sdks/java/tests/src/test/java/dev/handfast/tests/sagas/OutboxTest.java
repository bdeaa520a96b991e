package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.NODE;
import static dev.handfast.tests.sagas.Stage.open;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.Call;
import dev.handfast.Fence;
import dev.handfast.Message;
import dev.handfast.Outbox;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.JdkHandler;
import dev.handfast.tests.TestDatabase;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** How a local transaction can end. The conformance suite has the ordinary cases. */
class OutboxTest {
  private final String gid = Stage.newName();
  private TestDatabase database;

  @BeforeEach
  void connect() throws SQLException {
    database = Stage.postgres();
  }

  private Result run(DataSource pool, Outbox.Work more) {
    Outbox outbox = new Outbox(NODE.client(), Database.of(pool), "shop", Call.of("POST /" + gid));
    return outbox.run(
        Request.of(gid),
        (db, tx) -> {
          open(db, gid);
          tx.deliver("tell", "mailer", Message.of("Opened"));
          more.run(db, tx);
        });
  }

  private void assertEnded(String state) {
    boolean isCommitted = state.equals("committed");
    assertEquals(
        List.of(state, isCommitted, isCommitted),
        List.of(NODE.settle(gid), Stage.MAIL.containsKey(gid), Stage.accounts(database, gid) == 1));
  }

  /** The first commits report a broken connection, before or after the database has got them. */
  private DataSource losingCommits(int count, boolean arrives) {
    return losingCommits(count, arrives, "08006");
  }

  private DataSource losingCommits(int count, boolean arrives, String state) {
    AtomicInteger left = new AtomicInteger(count);
    DataSource pool = database.pool();
    Interceptor source =
        (method, arguments) -> {
          Object result = method.invoke(pool, arguments);
          if (!(result instanceof Connection real)) {
            return result;
          }
          return proxy(
              Connection.class,
              (call, values) -> {
                if (!call.getName().equals("commit") || left.getAndDecrement() <= 0) {
                  return call.invoke(real, values);
                }
                if (arrives) {
                  real.commit();
                }
                throw new SQLException("the connection is broken", state);
              });
        };
    return proxy(DataSource.class, source);
  }

  private interface Interceptor {
    Object invoke(Method method, Object[] arguments) throws Exception;
  }

  private static <T> T proxy(Class<T> type, Interceptor interceptor) {
    return type.cast(
        Proxy.newProxyInstance(
            OutboxTest.class.getClassLoader(),
            new Class<?>[] {type},
            (self, method, arguments) -> {
              try {
                return interceptor.invoke(method, arguments);
              } catch (InvocationTargetException e) {
                throw e.getCause();
              }
            }));
  }

  @Test
  void aCommitWhoseResponseIsLostSendsTheMessage() {
    assertFalse(run(losingCommits(1, true), (db, tx) -> {}).repeated());
    assertEnded("committed");
  }

  @Test
  void aCommitThatIsLostDropsTheMessage() {
    assertThrows(AbortedException.class, () -> run(losingCommits(1, false), (db, tx) -> {}));
    assertEnded("aborted");
  }

  @Test
  void theOutcomeIsUnknownWhileTheDatabaseCannotTell() {
    DataSource pool = losingCommits(3, true);
    assertEquals(
        gid, assertThrows(UnknownOutcomeException.class, () -> run(pool, (db, tx) -> {})).gid());
    assertThrows(
        UnknownOutcomeException.class, () -> Database.of(pool).fenced(new Fence(gid, 1), db -> 1));

    Handler ask = Stage.SERVICE.ask(Database.of(database.pool()));
    Stage.SERVER.createContext("/" + gid, new JdkHandler(ask));
    NODE.advance(Duration.ofMinutes(1));
    NODE.client().await(gid, Duration.ofMinutes(1));
    assertEnded("committed");
  }

  @Test
  void aCommitIsUnknownAlsoIfMariaDbsDriverHasConnectedAgain() {
    Database failingOver = Database.of(losingCommits(1, true, "25S03"));
    assertThrows(
        UnknownOutcomeException.class, () -> failingOver.fenced(new Fence(gid, 1), db -> 1));
  }

  @Test
  void anIgnoredErrorInPostgresDropsTheMessage() {
    Outbox.Work ignoring = (db, tx) -> assertThrows(SQLException.class, () -> open(db, gid));
    assertThrows(AbortedException.class, () -> run(database.pool(), ignoring));
    assertEnded("aborted");
  }

  @Test
  void anErrorAbortsAndPassesUnchanged() {
    Outbox.Work failing =
        (db, tx) -> {
          throw new StackOverflowError();
        };
    assertThrows(StackOverflowError.class, () -> run(database.pool(), failing));
    assertEnded("aborted");
  }

  @Test
  void anInterruptAbortsAndStaysSet() {
    Outbox.Work interrupted = (db, tx) -> Thread.currentThread().interrupt();
    assertThrows(AbortedException.class, () -> run(database.pool(), interrupted));
    assertEquals(true, Thread.interrupted());
    assertEnded("aborted");
  }
}
