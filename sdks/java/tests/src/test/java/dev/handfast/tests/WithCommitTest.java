package dev.handfast.tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Call;
import dev.handfast.Handfast;
import dev.handfast.Message;
import dev.handfast.OutboxDelivery;
import dev.handfast.OutboxRequest;
import dev.handfast.OutboxTableException;
import dev.handfast.Responses;
import dev.handfast.Retry;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.WithCommit;
import dev.handfast.internal.Json;
import dev.handfast.internal.NodeLimits;
import dev.handfast.saga.Run;
import dev.handfast.saga.Saga;
import dev.handfast.service.Database;
import dev.handfast.test.HandfastNode;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.IntConsumer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** The rows that are written. A fake stands in for the node, to show that it gets no request. */
public class WithCommitTest {
  private static final Template TEMPLATE = Template.of("{{input.seat}}");
  private static List<TestDatabase> databases;

  record Booking(String seat, BigDecimal price) {}

  private final FakeService node = new FakeService();
  private final Handfast hf = Handfast.builder(node.url()).token("").build();
  private final Saga<Booking> booking = Saga.of("booking", 3, Booking.class);
  private final Booking request = new Booking("A1", new BigDecimal("19.90"));

  static synchronized List<TestDatabase> databases() throws SQLException {
    if (databases == null) {
      TestDatabase mysql = TestDatabase.mysql();
      databases = List.of(TestDatabase.postgres(0), mysql, mysql.through("mariadb"));
      for (TestDatabase database : databases) {
        Database.of(database.pool()).installOutbox();
        database.execute("CREATE TABLE IF NOT EXISTS booking (seat varchar(9))");
      }
    }
    return databases;
  }

  @AfterEach
  void theNodeHasGotNoRequest() {
    node.close();
    assertEquals(List.of(), node.requests);
  }

  private static Connection begin(TestDatabase database) throws SQLException {
    database.execute("DELETE FROM handfast_outbox");
    Connection connection = database.pool().getConnection();
    connection.setAutoCommit(false);
    return connection;
  }

  private static void save(Connection db, Booking request) throws SQLException {
    try (var insert = db.prepareStatement("INSERT INTO booking VALUES (?)")) {
      insert.setString(1, request.seat());
      insert.execute();
    }
  }

  @ParameterizedTest
  @MethodSource("databases")
  void aStartIsStoredOnlyByTheCommit(TestDatabase database) throws SQLException {
    try (Connection db = begin(database)) {
      booking.start(hf.withCommit(db), "booking-6", request);
      assertEquals(1, hf.withCommit(db).requests().size());
      assertEquals(0, database.number("SELECT count(*) FROM handfast_outbox"));
      db.rollback();

      db.setAutoCommit(false);
      save(db, request);
      Run run = booking.start(hf.withCommit(db), "booking-7", request);
      db.commit();

      assertEquals("booking-7", run.gid());
      assertEquals(1, database.number("SELECT count(*) FROM handfast_outbox"));
      var start = (OutboxRequest.Start) hf.withCommit(db).requests().get(0);
      assertEquals(request, start.input(booking));
      assertEquals(Optional.of(3), start.version());
    }
  }

  @Test
  void aTestNodeSettlesARunThatIsStillInTheTable() throws SQLException {
    TestDatabase shop = TestDatabase.postgres(0);
    Database.of(shop.pool()).installOutbox();
    booking.external("charge", call -> {});
    var builder = HandfastNode.builder().resource("shop", shop.address());
    try (HandfastNode real = builder.setting("resources.shop.outbox", "true").build().start();
        Connection db = begin(shop)) {
      real.worker(booking);
      booking.start(hf.withCommit(db), "own", request);
      db.commit();
      assertEquals("committed", real.settle("own"));
    }
  }

  @Test
  void theGuidesMessageIsWrittenWithItsOrder() throws SQLException {
    try (Connection db = begin(databases().get(0))) {
      db.createStatement().execute("CREATE TEMPORARY TABLE orders (id int) ON COMMIT DROP");

      db.createStatement().execute("INSERT INTO orders VALUES (4)");
      Message placed = Message.of("OrderPlaced").data(Map.of("order", 4));
      hf.withCommit(db).deliver(OutboxDelivery.of("mailer", placed).orderKey("ann"));
      db.commit();

      assertEquals(1, hf.withCommit(db).requests().size());
    }
  }

  @ParameterizedTest
  @MethodSource("databases")
  void eachRequestHasTheNodesFormAndNoEscapes(TestDatabase database) throws SQLException {
    try (Connection db = begin(database)) {
      WithCommit withCommit = hf.withCommit(db);
      Saga.of("served", 1, "shop", Booking.class)
          .start(withCommit, "a", request, Map.of("who", "{{ann}}"), Duration.ofSeconds(2));
      BigDecimal exact = new BigDecimal("12345678901234567890.123456789");
      Run run = withCommit.startSaga(SagaRun.of("plain").input(Map.of("n", exact)));
      withCommit.signal("a", "paid", "\0 \\ \uD83D\uDE00");
      withCommit.cancel("a", "she has called");
      withCommit.deliver("mailer", Call.of("POST /mails").body(Map.of("text", "{{x}}")));
      withCommit.deliver(
          OutboxDelivery.of("broker", Message.of("Paid").data("{{x}}"))
              .gid("d")
              .orderKey("{{k}}")
              .until(Instant.EPOCH)
              .retry(Retry.create().cap(Duration.ofSeconds(1)))
              .responses(Responses.create().done(409))
              .label("who", "ann"));
      String expected =
          """
          [{"start": "served", "gid": "a", "version": 1, "labels": {"who": "{{ann}}"},
            "delay_ms": 2000, "input": {"seat": "A1", "price": "19.90"},
            "marked_route": "/handfast/sagas"},
           {"start": "plain", "gid": "%s", "input": {"n": 12345678901234567890.123456789}},
           {"signal": "paid", "gid": "a", "data": "\\u0000 \\\\ \\ud83d\\ude00"},
           {"cancel": "a", "reason": "she has called"},
           {"deliver": "mailer", "do": {"call": "POST /mails", "body": {"text": "{{x}}"}}},
           {"deliver": "broker", "message": {"type": "Paid", "data": "{{x}}"}, "gid": "d",
            "order_key": "{{k}}", "until": "1970-01-01T00:00:00Z", "retry": {"cap_ms": 1000},
            "responses": {"done": [409]}, "labels": {"who": "ann"}}]
          """;
      List<OutboxRequest> rows = withCommit.requests();
      assertEquals(
          Json.parse(expected.formatted(run.gid())),
          rows.stream().map(row -> Json.parse(row.json())).toList());
      assertEquals(Optional.of(Duration.ofSeconds(2)), ((OutboxRequest.Start) rows.get(0)).delay());
      assertEquals("paid", ((OutboxRequest.Signal) rows.get(2)).name());
      assertEquals(Optional.of("a"), rows.get(3).gid());
      assertEquals(Optional.of("POST /mails"), ((OutboxRequest.Deliver) rows.get(4)).route());
      assertEquals("{{x}}", ((OutboxRequest.Deliver) rows.get(5)).data(String.class));
    }
  }

  @Test
  void aBadRequestIsRefusedBeforeAnyStatement() throws SQLException {
    try (Connection db = begin(databases().get(0))) {
      WithCommit withCommit = hf.withCommit(db);
      SagaRun run = SagaRun.of("booking");
      SagaRun labelled = run;
      for (int number = 0; number < 9; number++) {
        labelled = labelled.label("label" + number, "x");
      }
      for (SagaRun bad :
          List.of(
              SagaRun.of("a b"),
              labelled,
              run.gid("a/b"),
              run.gid(TEMPLATE),
              run.version(0),
              run.ack("sync"),
              run.delay(Duration.ofSeconds(-1)),
              run.label("a b", "x"),
              run.label("a", "\u00e9".repeat(129)),
              run.input(Map.of("seat", TEMPLATE)),
              run.input(Map.of("a", "\uD83D")),
              run.input(Map.of("a", "\u00e9".repeat(512 * 1024))))) {
        assertThrows(IllegalArgumentException.class, () -> withCommit.startSaga(bad));
      }
      OutboxDelivery delivery = OutboxDelivery.of("mailer", Message.of("A"));
      for (Executable bad :
          List.<Executable>of(
              () -> booking.start(withCommit, "a", new Booking(null, BigDecimal.ONE)),
              () -> withCommit.signal("", "paid", null),
              () -> withCommit.signal("a", "paid", TEMPLATE),
              () -> withCommit.cancel("a".repeat(65), ""),
              () -> withCommit.deliver("a b", Message.of("A")),
              () -> withCommit.deliver("mailer", Message.create()),
              () -> withCommit.deliver("mailer", Message.of("A").data(List.of(TEMPLATE))),
              () -> withCommit.deliver("mailer", Call.of(TEMPLATE)),
              () -> withCommit.deliver(delivery.delay(Duration.ZERO).until(Instant.EPOCH)),
              () -> hf.withCommit(databases().get(0).pool()))) {
        assertThrows(IllegalArgumentException.class, bad);
      }
      assertEquals(List.of(), withCommit.requests());
    }
  }

  /** Its JSON has this many bytes, although the row has escapes for the first characters. */
  private static Object sized(int bytes) {
    String first = "é🦁";
    return Map.of("a", first + "\n" + "x".repeat(bytes - utf8Bytes("{'a':'\\n'}" + first)));
  }

  private static int utf8Bytes(String text) {
    return text.getBytes(UTF_8).length;
  }

  private static Object nested(int depth) {
    return depth == 0 ? 1 : Map.of("a", nested(depth - 1));
  }

  private static void assertLimit(WithCommit table, String cause, IntConsumer writeAboveLimit) {
    int rows = table.requests().size();
    var refusal = assertThrows(IllegalArgumentException.class, () -> writeAboveLimit.accept(1));
    assertTrue(refusal.getMessage().contains(cause), refusal.getMessage());
    writeAboveLimit.accept(0);
    assertEquals(rows + 1, table.requests().size());
  }

  @Test
  void eachLimitOfTheNodeIsKeptExactly() throws SQLException {
    try (Connection db = begin(databases().get(0))) {
      WithCommit table = hf.withCommit(db);
      SagaRun run = SagaRun.of("a");
      Message message = Message.of("A");
      OutboxDelivery delivery = OutboxDelivery.of("a", message);
      Duration delayMax = Duration.ofMillis(NodeLimits.DELAY_MS_MAX);
      String key = "x".repeat(NodeLimits.KEY_BYTES_MAX);
      assertLimit(
          table,
          "`input` has",
          over -> table.startSaga(run.input(sized(NodeLimits.INPUT_BYTES_MAX + over))));
      assertLimit(
          table,
          "`data` has",
          over -> table.signal("a", "a", sized(NodeLimits.SIGNAL_DATA_BYTES_MAX + over)));
      assertLimit(
          table,
          "nested",
          over -> table.startSaga(run.input(nested(NodeLimits.DEPTH_MAX - 1 + over))));
      assertLimit(
          table,
          "nested",
          over -> table.deliver("a", message.data(nested(NodeLimits.DEPTH_MAX - 2 + over))));
      assertLimit(table, "`delay`", over -> table.startSaga(run.delay(delayMax.plusMillis(over))));
      assertLimit(
          table, "`delay`", over -> table.deliver(delivery.delay(delayMax.plusMillis(over))));
      assertLimit(
          table,
          "`until`",
          over ->
              table.deliver(delivery.until(Instant.now().plus(delayMax.plusDays(2L * over - 1)))));
      assertLimit(
          table,
          "signal",
          over -> table.signal("a", "x".repeat(NodeLimits.NAME_BYTES_MAX + over), null));
      assertLimit(table, "`type`", over -> table.deliver("a", Message.of(key + "x".repeat(over))));
      assertLimit(
          table, "`subject`", over -> table.deliver("a", message.subject("x".repeat(1 - over))));
      assertLimit(table, "`key`", over -> table.deliver("a", message.key("x" + "\n".repeat(over))));
      assertLimit(
          table, "`order_key`", over -> table.deliver(delivery.orderKey(key + "x".repeat(over))));
      assertLimit(
          table,
          "JSON object",
          over -> table.startSaga(run.input(over == 0 ? Map.of() : List.of())));
      int room =
          NodeLimits.REQUEST_BYTES_MAX
              - "{'deliver':'a','message':{'type':'A','data':'\\u00e9'}}".length();
      assertLimit(
          table,
          "the request has",
          over -> table.deliver("a", message.data("é" + "x".repeat(room + over))));
    }
  }

  @Test
  void aLongReasonIsShortenedBetweenCharacters() throws SQLException {
    try (Connection db = begin(databases().get(0))) {
      hf.withCommit(db).cancel("a", "a" + "🦁".repeat(1 << 18));
      hf.withCommit(db).cancel("a", "cut \uD83E");
      assertEquals(
          List.of("a" + "🦁".repeat((NodeLimits.REASON_BYTES_MAX - 1) / 4), "cut ?"),
          hf.withCommit(db).requests().stream()
              .map(row -> ((Map<?, ?>) Json.parse(row.json())).get("reason"))
              .toList());
    }
  }

  @Test
  void textArrivesUnchangedInAnyCharacterSet() throws SQLException {
    String text = "Zoë Łoś 🦁 \0 \\ \u2028";
    TestDatabase database = databases().get(1);
    for (String charset : List.of("latin1", "utf8mb3")) {
      database.execute("DELETE FROM handfast_outbox");
      try (Connection db = database.plain().getConnection()) {
        db.createStatement().execute("SET NAMES " + charset + ", sql_mode = ''");
        db.setAutoCommit(false);
        hf.withCommit(db).signal("a", "a", Map.of(text, text));
        db.commit();
      }
      try (Connection db = database.pool().getConnection()) {
        String row = hf.withCommit(db).requests().getFirst().json();
        assertEquals(Map.of(text, text), ((Map<?, ?>) Json.parse(row)).get("data"));
      }
      assertEquals(
          0, database.number("SELECT length(request) - char_length(request) FROM handfast_outbox"));
    }
  }

  @ParameterizedTest
  @MethodSource("databases")
  void autocommitIsRefused(TestDatabase database) throws SQLException {
    try (Connection db = begin(database)) {
      db.setAutoCommit(true);
      assertThrows(IllegalStateException.class, () -> hf.withCommit(db).cancel("a", ""));
      assertEquals(List.of(), hf.withCommit(db).requests());
    }
  }

  @Test
  void aMissingTableIsExplained() throws SQLException {
    TestDatabase mysql = TestDatabase.mysql();
    for (var empty : List.of(TestDatabase.postgres(0), mysql, mysql.through("mariadb"))) {
      try (Connection db = empty.plain().getConnection()) {
        db.setAutoCommit(false);
        var failure =
            assertThrows(OutboxTableException.class, () -> hf.withCommit(db).cancel("a", ""));
        assertTrue(failure.getMessage().contains("handfast outbox schema"), failure.getMessage());
        assertTrue(failure.getCause().getSQLState().startsWith("42"));
      }
    }
  }

  @Test
  void postgresGetsNoNamedStatement() throws SQLException {
    try (Connection db = begin(databases().get(0))) {
      for (int count = 0; count < 10; count++) {
        hf.withCommit(db).cancel("a", "");
      }
      String named = "SELECT 1 FROM pg_prepared_statements WHERE statement LIKE 'INSERT%outbox%'";
      assertFalse(db.createStatement().executeQuery(named).next());
    }
  }
}
