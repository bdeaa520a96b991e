package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.accounts;
import static dev.handfast.tests.sagas.Stage.open;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import dev.handfast.Fence;
import dev.handfast.internal.JsonObject;
import dev.handfast.lock.FencedOffException;
import dev.handfast.service.Database;
import dev.handfast.service.Handler;
import dev.handfast.service.LocalScope;
import dev.handfast.service.Refused;
import dev.handfast.service.Service;
import dev.handfast.tests.TestDatabase;
import java.io.ByteArrayInputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Handlers, called without a node. The conformance suite has the calls of steps. */
class HandlerTest {
  private static final String DATABASES = "dev.handfast.tests.sagas.Stage#databases";
  private static final Service SERVICE = Service.unsigned();

  private final String gid = Stage.newName();
  private final Map<String, String> headers = new HashMap<>();

  private Handler.Response call(Handler handler, String branch, String kind, String body) {
    Map<String, String> headers = new HashMap<>(this.headers);
    headers.putAll(Map.of("Handfast-Branch", branch, "Handfast-Call", kind));
    headers.putIfAbsent("Handfast-Transaction", gid);
    var input = new ByteArrayInputStream(body.getBytes(UTF_8));
    return handler.handle(
        new Handler.Request("POST", "/shop/bookings?room=7", headers::get, input));
  }

  private List<Integer> statuses(Handler handler, String branch, String... kinds) {
    return Stream.of(kinds).map(kind -> call(handler, branch, kind, "{}").status()).toList();
  }

  private static Handler step(TestDatabase database, Service.Work work) {
    return SERVICE.step(Database.of(database.pool()), work);
  }

  @ParameterizedTest
  @MethodSource(DATABASES)
  void aReservationEndsInOneWay(TestDatabase database) {
    Handler handler = step(database, (db, call) -> open(db, gid + call.branch() + call.kind()));
    assertEquals(
        List.of(412, 200, 200, 200, 412, 200),
        statuses(handler, "a", "confirm", "try", "confirm", "confirm", "cancel", "try"));
    assertEquals(
        List.of(200, 200, 200, 412), statuses(handler, "b", "try", "cancel", "cancel", "confirm"));
    assertEquals(
        List.of(200, 409, 412, 200), statuses(handler, "c", "cancel", "try", "confirm", "cancel"));
    assertEquals(List.of(400, 400), statuses(handler, "d", "ask", "other"));
    assertEquals(4, accounts(database, gid));
  }

  @ParameterizedTest
  @MethodSource(DATABASES)
  void aRefusalAfterACaughtConstraintIsRecorded(TestDatabase database) {
    AtomicInteger runs = new AtomicInteger();
    Handler handler =
        step(
            database,
            (db, call) -> {
              open(db, gid);
              assertThrows(SQLException.class, () -> open(db, gid));
              throw new IllegalStateException("wrapped", new Refused(runs.incrementAndGet()));
            });
    for (int attempt = 0; attempt < 2; attempt++) {
      Handler.Response response = call(handler, "a", "do", "");
      assertEquals("409 1", response.status() + " " + new String(response.body(), UTF_8));
      assertEquals("refused", response.headers().get("Handfast-Answer"));
    }
    assertEquals(List.of(200), statuses(handler, "a", "undo"));
    assertEquals(List.of(1L, 0L), List.of(runs.longValue(), accounts(database, gid)));
  }

  /** A framework whose callback after a rollback is the given one. */
  private static Database withCallback(TestDatabase database, Runnable afterRollback) {
    class Framework extends HikariDataSource implements LocalScope {
      @Override
      public DataSource pool() {
        return database.pool();
      }

      @Override
      public <T> T run(Connection db, Callable<T> work, Callable<?> commit, Runnable rollBack)
          throws Exception {
        try {
          return work.call();
        } finally {
          rollBack.run();
          afterRollback.run();
        }
      }
    }
    return Database.of(new Framework());
  }

  @ParameterizedTest
  @MethodSource(DATABASES)
  void aCallThatOvertakesARefusalDecidesTheAnswer(TestDatabase database) {
    Handler other = step(database, (db, call) -> open(db, gid));
    Service.Work refusing =
        (db, call) -> {
          open(db, gid + call.branch().substring(1));
          throw new Refused("no");
        };
    Database duplicated = withCallback(database, () -> statuses(other, "a", "do"));
    assertEquals(List.of(200), statuses(SERVICE.step(duplicated, refusing), "a", "do"));
    assertEquals(1, accounts(database, gid));

    Database undone = withCallback(database, () -> statuses(other, "bb", "undo"));
    Handler.Response late = call(SERVICE.step(undone, refusing), "bb", "do", "");
    assertEquals("late_call", JsonObject.parse(new String(late.body(), UTF_8)).text("code"));
  }

  @ParameterizedTest
  @MethodSource(DATABASES)
  void aRefusedUndoIsNotRecorded(TestDatabase database) {
    AtomicInteger runs = new AtomicInteger();
    Handler handler =
        step(
            database,
            (db, call) -> {
              open(db, gid + runs.incrementAndGet());
              if (runs.get() == 2) {
                throw new Refused(null);
              }
              return null;
            });
    assertEquals(List.of(200, 409, 200, 200), statuses(handler, "a", "do", "undo", "undo", "undo"));
    assertEquals(2, accounts(database, gid));
  }

  @ParameterizedTest
  @MethodSource(DATABASES)
  void workThatEndsItsTransactionOrAnswersTooMuchLeavesNothing(TestDatabase database) {
    List<Service.Work> wrong =
        List.of(
            (db, call) -> assertThrows(SQLException.class, db::commit).getSQLState(),
            (db, call) -> {
              assertThrows(SQLException.class, db::rollback);
              throw new Refused("after its own rollback");
            },
            (db, call) -> "x".repeat(64 << 10),
            (db, call) -> {
              throw new SQLException("secret");
            });
    for (Service.Work work : wrong) {
      Handler handler = step(database, (db, call) -> List.of(open(db, gid), work.run(db, call)));
      Handler.Response response = call(handler, "a", "do", "");
      assertEquals(500, response.status());
      assertFalse(new String(response.body(), UTF_8).contains("secret"));
      assertEquals(0, accounts(database, gid));
    }
    assertEquals(0, database.pool().getHikariPoolMXBean().getActiveConnections());
  }

  @Test
  void theDriversOwnConnectionCannotEndAStepInPostgres() throws SQLException {
    TestDatabase database = Stage.postgres();
    assertEquals(List.of(200), statuses(step(database, (db, call) -> null), "a", "do"));
    for (boolean commits : List.of(true, false)) {
      Service.Work work =
          (db, call) -> {
            open(db, gid + "a");
            Connection own = (Connection) db.unwrap(org.postgresql.PGConnection.class);
            if (commits) {
              assertThrows(SQLException.class, own::commit);
            } else {
              own.rollback();
            }
            return open(db, gid + "b");
          };
      assertEquals(List.of(500), statuses(step(database, work), "a", "undo"));
      assertEquals(0, accounts(database, gid));
    }
    Service.Work harmless =
        (db, call) -> db.unwrap(org.postgresql.PGConnection.class).getBackendPID() + open(db, gid);
    assertEquals(List.of(200), statuses(step(database, harmless), "a", "undo"));
    assertEquals(1, accounts(database, gid));
  }

  /** A step that opens an account, calls a procedure with this body, and opens another. */
  private Handler stepWithProcedure(TestDatabase database, String body) {
    String name = Stage.newName();
    database.execute("CREATE PROCEDURE " + name + "() BEGIN " + body + "; END");
    return step(
        database,
        (db, call) -> {
          open(db, gid + Stage.newName());
          db.createStatement().execute("CALL " + name + "()");
          return open(db, gid + Stage.newName());
        });
  }

  @Test
  void aProcedureThatEndsAStepInMysqlIsNeverTakenForDoneOrUndone() throws SQLException {
    TestDatabase database = Stage.databases().get(1);
    assertEquals(List.of(200, 200), statuses(stepWithProcedure(database, "DO 1"), "a", "do", "do"));
    Handler rollsBack = stepWithProcedure(database, "ROLLBACK; START TRANSACTION");
    assertEquals(List.of(500), statuses(rollsBack, "a", "undo"));
    assertEquals(2, accounts(database, gid));

    Handler commits = stepWithProcedure(database, "COMMIT");
    assertEquals(List.of(500, 500, 500), statuses(commits, "b", "do", "do", "undo"));
    assertEquals(3, accounts(database, gid));
  }

  @Test
  void anIgnoredErrorInPostgresIsNoSuccess() throws SQLException {
    Database database = Database.of(Stage.postgres().pool());
    Database.Work<Object> work =
        db -> open(db, gid) + assertThrows(SQLException.class, () -> open(db, gid)).getSQLState();
    assertEquals(
        List.of(500), statuses(SERVICE.step(database, (db, call) -> work.run(db)), "a", "do"));
    assertEquals(
        List.of(500), statuses(SERVICE.laterStep(database, (db, call) -> work.run(db)), "a", "do"));
    assertThrows(SQLException.class, () -> database.fenced(new Fence(gid, 1), work));
  }

  @ParameterizedTest
  @MethodSource(DATABASES)
  void anOlderFenceIsRefusedButNoRepeatedCallOrUndo(TestDatabase database) throws SQLException {
    Database fenced = Database.of(database.pool());
    Handler handler =
        SERVICE.fencedStep(fenced, (db, call) -> open(db, gid + call.branch() + call.kind()));
    assertEquals(List.of(400), statuses(handler, "a", "do"));
    headers.put("Handfast-Fence", "%\"" + gid + "+caf%c3%a9\";token=\"7\"");
    assertEquals(List.of(200), statuses(handler, "a", "do"));

    fenced.fenced(new Fence(gid + "+café", 8), db -> null);
    assertEquals(List.of(200, 200), statuses(handler, "a", "do", "undo"));
    assertEquals(List.of(409), statuses(handler, "b", "do"));
    assertThrows(
        FencedOffException.class,
        () -> fenced.fenced(new Fence(gid + "+café", 7), db -> open(db, gid)));
    assertThrows(
        IllegalArgumentException.class, () -> fenced.fenced(new Fence(gid, 0), db -> null));
    assertEquals(2, accounts(database, gid));
  }

  @ParameterizedTest
  @MethodSource(DATABASES)
  void pruningDeletesAllOldRowsAndNoOthers(TestDatabase database) throws SQLException {
    statuses(step(database, (db, call) -> null), "new", "do");
    var rows =
        Stream.iterate(0, n -> n + 1).limit(1001).map(n -> "('" + gid + "', '" + n + "', 1)");
    database.execute(
        "INSERT INTO handfast_barrier (gid, branch, seen_ms) VALUES "
            + String.join(",", rows.toList()));
    assertEquals(1001, Database.of(database.pool()).prune(Duration.ofDays(30)));
    assertEquals(
        1, database.number("SELECT count(*) FROM handfast_barrier WHERE gid = '" + gid + "'"));
  }

  @Test
  void theManualsSignatureFitsWithinTheLimits() {
    String code = "9b96c3d51610c3be150990058d3b2001c4d8f81d33acab1d48b51fb7550bb927";
    headers.put("Handfast-Signature", "t=1700000000,v1=" + code);
    headers.putAll(Map.of("Handfast-Transaction", "order-42", "Handfast-Attempt", "3"));
    Duration century = Duration.ofDays(36500);
    Service rotating =
        Service.signed("the new secret, long enough", Stage.SECRET).withTolerance(century);
    List<Service> services =
        List.of(
            rotating,
            rotating.withBodyBytesMax(10),
            rotating.withBodyBytesMax(9),
            Service.signed(Stage.SECRET),
            Service.signed("the new secret, long enough").withTolerance(century));
    Service.Responder echo =
        call -> {
          assertEquals("/shop/bookings room=7", call.path() + " " + call.query());
          return new Handler.Response(200, Map.of(), call.body());
        };
    assertEquals(
        List.of(200, 200, 413, 401, 401),
        services.stream()
            .map(one -> call(one.withoutBarrier(echo), "hf1_bank_1_2s_0", "do", "{\"room\":7}"))
            .map(Handler.Response::status)
            .toList());
    headers.putAll(Map.of("Handfast-Branch", "hf1_bank_1_2s_0", "Handfast-Call", "do"));
    byte[] body = "{\"room\":7}".getBytes(UTF_8);
    for (Service service : List.of(rotating, rotating.withRootPath("/shop"))) {
      var stripped =
          new Handler.Request(
              "POST", "/bookings?room=7", headers::get, new ByteArrayInputStream(body));
      Handler accepting = service.withoutBarrier(call -> new Handler.Response(200, Map.of(), body));
      assertEquals(service == rotating ? 401 : 200, accepting.handle(stripped).status());
    }
    assertThrows(IllegalArgumentException.class, () -> Service.signed(""));
    assertThrows(IllegalArgumentException.class, () -> Service.signed(null));
  }

  private int statusOfCallSignedWith(String secret, Service service) throws Exception {
    String digest = HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest());
    String lines =
        String.join("\n", "0", "POST", "/shop/bookings?room=7", gid, "a", "do", "1", digest);
    Mac mac = Mac.getInstance("HmacSHA256");
    mac.init(new SecretKeySpec(secret.getBytes(UTF_8), "HmacSHA256"));
    String code = HexFormat.of().formatHex(mac.doFinal(lines.getBytes(UTF_8)));
    headers.putAll(Map.of("Handfast-Signature", "t=0,v1=" + code, "Handfast-Attempt", "1"));
    Service.Responder accept = call -> new Handler.Response(200, Map.of(), call.body());
    Handler handler = service.withTolerance(Duration.ofDays(365_000)).withoutBarrier(accept);
    return call(handler, "a", "do", "").status();
  }

  @Test
  void aBlankSecretOrAPlaceholderIsNeverAKey() throws Exception {
    var table = JsonObject.parse(Files.readString(Path.of("../../conformance/secrets.json")));
    for (String tooShort : table.texts("short")) {
      assertThrows(IllegalArgumentException.class, () -> Service.signed(Stage.SECRET, tooShort));
    }
    for (String unset : table.texts("unset")) {
      assertThrows(IllegalArgumentException.class, () -> Service.signed(unset));
      Service rotating = Service.signed(Stage.SECRET, unset);
      assertEquals(401, statusOfCallSignedWith(unset, rotating), unset);
      assertEquals(200, statusOfCallSignedWith(Stage.SECRET, rotating), unset);
    }
    for (String secret : table.texts("valid")) {
      assertEquals(200, statusOfCallSignedWith(secret, Service.signed(secret)), secret);
    }
  }

  @Test
  void aReturnedRefusalOrFutureIsNoSuccess() throws SQLException {
    var failed = new Handler.Response(409, Map.of(), new byte[0]);
    var error = new IllegalStateException("declined");
    for (Object value : List.of(new Refused("no"), error, new CompletableFuture<>(), failed)) {
      assertEquals(List.of(500), statuses(step(Stage.postgres(), (db, call) -> value), "a", "do"));
    }
  }

  @Test
  void aBodyThatDoesNotFitIsABadCall() throws SQLException {
    Handler handler = step(Stage.postgres(), (db, call) -> call.body(Long.class));
    assertEquals(
        List.of(400, 400, 400, 200),
        Stream.of("", "null", "1.5", "1")
            .map(body -> call(handler, "a", "do", body).status())
            .toList());
  }
}
