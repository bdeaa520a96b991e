package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.NODE;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.ProblemException;
import dev.handfast.Retry;
import dev.handfast.SagaRun;
import dev.handfast.jackson.Jackson3Codec;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.service.Database;
import dev.handfast.service.JdkHandler;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import tools.jackson.databind.PropertyNamingStrategies;
import tools.jackson.databind.json.JsonMapper;

/** Typed values arrive at a saga's functions as they were given, or the input is refused. */
class TypedValuesTest {
  /** With settings that Spring applications often have. */
  private static final JsonCodec CODEC =
      new Jackson3Codec(
          JsonMapper.builder()
              .propertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE)
              .changeDefaultPropertyInclusion(
                  usual -> usual.withValueInclusion(JsonInclude.Include.NON_EMPTY))
              .build());

  @JsonTypeInfo(use = JsonTypeInfo.Id.SIMPLE_NAME)
  @JsonSubTypes({@JsonSubTypes.Type(Approved.class), @JsonSubTypes.Type(Declined.class)})
  sealed interface Payment {}

  sealed interface Untold {}

  record Approved(BigDecimal amount) implements Payment, Untold {}

  record Declined(BigDecimal amount, List<String> reasons) implements Payment, Untold {}

  record Order(
      Payment payment,
      long serialNumber,
      BigInteger huge,
      double weight,
      OffsetDateTime at,
      LocalTime opens,
      Duration lasts,
      Map<Integer, Set<UUID>> seats,
      List<String> notes) {}

  static class Guest {
    public UUID token = UUID.randomUUID();
    @JsonIgnore public String pin;
  }

  static class Regular extends Guest {}

  record Booking(Optional<String> id, Optional<LocalDate> day, Guest guest, double rate) {
    Booking {
      id = id.or(() -> Optional.of(UUID.randomUUID().toString()));
      day = day.or(() -> Optional.of(LocalDate.now()));
    }

    Booking(Guest guest, double rate) {
      this(Optional.empty(), Optional.empty(), guest, rate);
    }
  }

  private final String name = Stage.newName();
  private final List<Object> seen = new CopyOnWriteArrayList<>();
  private final Handfast client = Handfast.builder(NODE.url()).codec(CODEC).build();
  private final Database database = Database.of(Stage.postgres().pool());

  TypedValuesTest() throws SQLException {}

  private <I> Saga<I> saga(Class<I> input) {
    return Saga.of(name, 1, "shop", input).prefix("/" + name);
  }

  private void deploy(Saga<?> saga) {
    SagaHandler handler = SagaHandler.of(Stage.SERVICE.withJson(CODEC), saga);
    Stage.SERVER.createContext("/" + name, new JdkHandler(handler));
    handler.register(client);
  }

  private static Order randomOrder(Random dice) {
    List<String> texts = Collections.nCopies(dice.nextInt(2), "{{gid}} é😀");
    var amount = new BigDecimal(new BigInteger(dice.nextInt(90), dice).multiply(BigInteger.TEN), 2);
    var offset = ZoneOffset.ofTotalSeconds(900 * dice.nextInt(-40, 40));
    return new Order(
        dice.nextBoolean() ? new Approved(amount) : new Declined(amount, texts),
        dice.nextLong(),
        new BigInteger(dice.nextInt(200), dice),
        dice.nextGaussian() * Math.pow(10, dice.nextInt(-30, 30)),
        Instant.ofEpochSecond(dice.nextInt(1 << 30), dice.nextInt(999)).atOffset(offset),
        LocalTime.ofNanoOfDay(dice.nextLong(86_400_000_000_000L)),
        Duration.ofNanos(dice.nextLong()),
        dice.nextBoolean()
            ? Map.of()
            : Map.of(dice.nextInt(), Set.of(new UUID(1, dice.nextLong()))),
        texts);
  }

  @Test
  void randomValuesArriveUnchanged() {
    Saga<Order> saga = saga(Order.class);
    var first =
        saga.transaction("first", Order.class, database, (db, call) -> call.input())
            .with(WorkerTestBase::easy);
    saga.transaction(
            "second",
            database,
            (db, call) -> seen.addAll(List.of(call.input(), call.output(first))))
        .needs(first)
        .with(WorkerTestBase::easy);
    saga.add(Branch.waiting("nothing").require("json(second) == json(null)"));
    deploy(saga);
    Random dice = new Random(72);
    for (int round = 0; round < 12; round++) {
      Order order = randomOrder(dice);
      saga.run(client, name + round, order);
      assertEquals(List.of(order, order), seen);
      seen.clear();
    }
  }

  @Test
  void aRunHasOneValueForEachDefault() {
    Saga<Booking> saga = saga(Booking.class);
    saga.transaction("a", database, (db, call) -> seen.add(call.input().guest().token))
        .with(WorkerTestBase::easy);
    saga.transaction("b", database, (db, call) -> seen.add(call.input().id()));
    deploy(saga);
    Map<String, Object> guest = Map.of("token", new UUID(1, 2));
    Map.<String, Object>of(
            "id", Map.of("day", "2030-01-02", "guest", guest, "rate", 1),
            "guest.token", Map.of("id", "a", "day", "2030-01-02", "guest", Map.of(), "rate", 1))
        .forEach(
            (missing, input) -> {
              SagaRun run = SagaRun.of(name).input(input);
              var aborted = assertThrows(AbortedException.class, () -> client.runSaga(run));
              assertTrue(aborted.body().orElseThrow().contains("`input." + missing + "` is made"));
            });
    Booking booking = new Booking(new Guest(), 1);
    saga.run(client, name, booking);
    assertEquals(List.of(booking.guest().token, booking.id()), seen);
  }

  @Test
  void aStepWithoutOutputDiffersFromASkippedOne() {
    Saga<Approved> saga = saga(Approved.class);
    saga.transaction("gift", database, (db, call) -> seen.add("gift"))
        .with(branch -> branch.onlyIf("true"))
        .with(WorkerTestBase::easy);
    saga.transaction("skipped", database, (db, call) -> seen.add("skipped"))
        .with(branch -> branch.onlyIf("false"))
        .with(WorkerTestBase::easy);
    saga.add(Branch.waiting("check").require("ran(gift) && !ran(skipped)"));
    deploy(saga);
    saga.run(client, name, new Approved(BigDecimal.ONE));
    assertEquals(List.of("gift"), seen);
  }

  @Test
  void aFunctionAfterAnAbortSeesThatAStepWithoutOutputHasRun() {
    Saga<Approved> saga = saga(Approved.class);
    saga.transaction("card", database, (db, call) -> seen.add("card")).with(WorkerTestBase::easy);
    saga.add(Branch.waiting("never").require("false"));
    saga.afterAbort("sorry", database, (db, call) -> seen.add("sorry"))
        .with(branch -> branch.onlyIf("ran(card)"));
    deploy(saga);
    assertThrows(
        AbortedException.class, () -> saga.run(client, name, new Approved(BigDecimal.ONE)));
    NODE.settle(name);
    assertEquals(List.of("card", "sorry"), seen);
  }

  record Stay(LocalDate start, Optional<LocalDate> end) {
    Stay {
      end = Optional.of(end.orElse(start.plusDays(7)));
    }
  }

  @Test
  void aDefaultCanFollowFromTheInput() {
    Saga<Stay> saga = saga(Stay.class);
    saga.transaction("a", database, (db, call) -> seen.add(call.input()));
    deploy(saga);
    LocalDate today = LocalDate.now();
    client.runSaga(SagaRun.of(name).input(Map.of("start", today.toString())));
    assertEquals(List.of(new Stay(today, Optional.empty())), seen);
  }

  @Test
  void theDataOfASignalArrivesUnchanged() {
    Saga<Approved> saga = saga(Approved.class);
    var payment = saga.add(Branch.waiting("payment").signal("paid"), Payment.class);
    saga.transaction("a", database, (db, call) -> seen.add(call.output(payment))).needs(payment);
    deploy(saga);
    Payment sent = new Declined(new BigDecimal("12345678901234567890.10"), List.of());
    saga.start(client, name, new Approved(BigDecimal.ONE));
    client.signal(name, "paid", sent);
    client.await(name, Duration.ofMinutes(5));
    assertEquals(List.of(sent), seen);
  }

  @Test
  void theDefaultCodecKeepsAnOffset() {
    String time = "2020-01-01T10:00+02:00";
    JsonCodec codec = JsonCodec.detect().lossless();
    assertEquals(OffsetDateTime.parse(time), codec.read('"' + time + '"', OffsetDateTime.class));
  }

  record Paid(Payment payment) {}

  @Test
  void aRepeatedStartFindsTheRunOfAnEarlierSdk() {
    Saga<Paid> saga = saga(Paid.class);
    saga.transaction("a", database, (db, call) -> seen.add("a"));
    deploy(saga);
    Paid paid = new Paid(new Approved(new BigDecimal("3.10")));
    client.runSaga(SagaRun.of(name).gid(name).input(Map.of("payment", paid.payment())));
    saga.run(client, name, paid);
    assertEquals(List.of("a"), seen);
    Paid other = new Paid(new Approved(new BigDecimal("3.20")));
    var refusal = assertThrows(ProblemException.class, () -> saga.run(client, name, other));
    assertEquals("other_content", refusal.code());
  }

  static class Invoice {
    public List<Line> lines;
    private final Object lock = new Object();
    private String currency;

    public String getCurrency() {
      synchronized (lock) {
        return currency == null ? "EUR" : currency;
      }
    }

    public void setCurrency(String currency) {
      this.currency = currency;
    }
  }

  static class Line {
    public int count;
    @JsonIgnore public Invoice invoice;
  }

  @Test
  void anOutputCanHaveABackReferenceALockAndAGetterWithADefault() {
    Line line = new Line();
    line.invoice = new Invoice();
    line.invoice.lines = List.of(line);
    Saga<Approved> saga = saga(Approved.class);
    var invoice =
        saga.transaction("a", Invoice.class, database, (db, call) -> line.invoice)
            .with(branch -> branch.retry(Retry.create().attempts(3)))
            .with(WorkerTestBase::easy);
    saga.transaction("b", database, (db, call) -> seen.add(call.output(invoice).getCurrency()))
        .needs(invoice);
    deploy(saga);
    saga.run(client, name, new Approved(BigDecimal.ONE));
    assertEquals(List.of("EUR"), seen);
  }

  private static void assertRefused(String path, Executable work) {
    String message = assertThrows(IllegalArgumentException.class, work).getMessage();
    assertTrue(message.contains("`" + path + "`"), message);
  }

  @Test
  void aValueThatWouldChangeIsRefusedWithItsName() {
    Saga<Booking> saga = saga(Booking.class);
    Guest withPin = new Guest();
    withPin.pin = "1";
    assertRefused("input.guest.pin", () -> saga.run(client, name, new Booking(withPin, 1)));
    assertRefused("input.guest", () -> saga.run(client, name, new Booking(new Regular(), 1)));
    assertRefused("input.rate", () -> saga.run(client, name, new Booking(null, Double.NaN)));

    Saga<Booking> untold = saga(Booking.class);
    untold.external("pay", Untold.class, database, call -> new Approved(BigDecimal.ONE));
    assertRefused("pay", untold::definition);
  }
}
