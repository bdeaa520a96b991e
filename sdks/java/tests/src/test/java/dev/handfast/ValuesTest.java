package dev.handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.internal.Json;
import dev.handfast.jackson.Jackson2Codec;
import dev.handfast.jackson.Jackson3Codec;
import java.math.BigDecimal;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Text stays text, and numbers keep their digits. */
class ValuesTest {
  record Order(String note, long count, BigDecimal price, Template line) {}

  record Count(long count) {}

  static List<JsonCodec> jacksons() {
    return List.of(new Jackson2Codec(), new Jackson3Codec());
  }

  private static String encoded(JsonCodec codec, Fields part) {
    return Json.write(new Encoder(codec, false).encode(part));
  }

  private static String body(Object value) {
    return Json.write(
        new Encoder(new PlainCodec(), false).encode(Call.of("POST /").body(value)).get("body"));
  }

  @Test
  void anEmptyAfterDiffersFromNone() {
    Encoder encoder = new Encoder(new PlainCodec(), false);
    Branch delivery = Branch.delivery("tell", "mailer");
    assertFalse(encoder.encode(delivery).containsKey("after"));
    assertEquals(List.of(), encoder.encode(delivery.after()).get("after"));
  }

  @ParameterizedTest
  @MethodSource("jacksons")
  void anObjectsStringsAreTextAndItsTemplatesAreNot(JsonCodec codec) {
    Order order =
        new Order("{{pay}}", Long.MAX_VALUE, new BigDecimal("0.10"), Template.of("{{pay}}"));
    String data =
        "{\"note\":\"{{'{{'}}pay}}\",\"count\":9223372036854775807,"
            + "\"price\":0.10,\"line\":\"{{pay}}\"}";
    assertEquals("{\"data\":" + data + "}", encoded(codec, Message.create().data(order)));
    assertThrows(
        IllegalArgumentException.class, () -> encoded(codec, Request.create().input(order)));
    assertThrows(IllegalArgumentException.class, () -> Values.plainJson(codec, order));
  }

  @ParameterizedTest
  @MethodSource("jacksons")
  void noDigitIsLostInReading(JsonCodec codec) {
    String digits = "0.1234567890123456789012345678900";
    assertEquals(List.of(new BigDecimal(digits)), codec.read("[" + digits + "]", Object.class));
    assertEquals(
        new Count(Long.MAX_VALUE),
        codec.read("{\"count\": 9223372036854775807, \"more\": 1}", Count.class));
    assertThrows(
        IllegalArgumentException.class, () -> codec.read("{\"count\": 30.5}", Count.class));
  }

  @Test
  void withoutJacksonOnlyPlainValuesWork() {
    JsonCodec codec = new PlainCodec();
    assertEquals(7, codec.read("7", int.class).intValue());
    assertEquals(
        Map.of("a", new BigDecimal("1.50")),
        codec.read(codec.write(Map.of("a", new BigDecimal("1.50"))), Map.class));
    assertThrows(IllegalArgumentException.class, () -> codec.read("4294967296", Integer.class));
    assertThrows(IllegalArgumentException.class, () -> codec.read("1.5", Long.class));
    assertThrows(IllegalArgumentException.class, () -> codec.write(new Count(1)));
  }

  @Test
  void aRequestKeepsAllDigitsAndADefinitionRefusesToRound() {
    Encoder definition = new Encoder(new PlainCodec(), true);
    for (String kept :
        List.of(
            "18446744073709551615",
            "-9223372036854775808",
            "19.99",
            "1E+300",
            "0.30000000000000004")) {
      assertEquals(kept, body(new BigDecimal(kept)));
      definition.encode(Call.of("POST /").body(new BigDecimal(kept)));
    }
    for (String exact :
        List.of(
            "99999999999999.99",
            "18446744073709551617",
            "-9223372036854775809",
            "9007199254740993.0",
            "0.12345678901234567890",
            "1E+999999999",
            "1E-400")) {
      assertEquals(exact, body(new BigDecimal(exact)));
      Call call = Call.of("POST /").body(List.of(new BigDecimal(exact)));
      assertThrows(IllegalArgumentException.class, () -> definition.encode(call), exact);
    }
    assertThrows(IllegalArgumentException.class, () -> body(Double.NaN));
  }

  @Test
  void aBraceOfAUserNeverPairsWithItsNeighbour() {
    assertEquals(
        "{{'{'}}{{'{'}}a{{'{{'}}b{{'{'}}{{pay}}",
        Template.of("{").plus("{a{{b{").plus(Template.of("{{pay}}")).toString());
    assertEquals(
        "{\"call\":\"POST /{{'{{'}}pay}}\"}", encoded(new PlainCodec(), Call.of("POST /{{pay}}")));
  }

  @Test
  void argumentsAreValuesOrWholeTemplates() {
    Sql sql =
        Sql.of(
            "?", "{{a}}", Template.of("{{ pay.id }}"), new BigDecimal("1E+3"), null, List.of(1, 2));
    assertEquals(
        "{\"sql\":[[\"?\",[{\"text\":\"{{a}}\"},{\"output\":\"pay.id\"},\"1000\",null,[1,2]]]]}",
        encoded(new PlainCodec(), Call.sql(sql)));
    for (Object refused : List.of(Map.of("output", "pay"), new byte[1], Template.of("a {{b}}"))) {
      assertThrows(
          IllegalArgumentException.class,
          () -> encoded(new PlainCodec(), Call.sql(Sql.of("?", refused))));
    }
  }

  @Test
  void theProtocolsJsonAgreesWithJackson() {
    Random random = new Random(7);
    JsonCodec jackson = new Jackson3Codec();
    List<String> pieces =
        List.of(
            "{", "}", "[", "]", ",", ":", "\"", "\"a\"", "\\", "\\u00e9", "\\n", "\n", " ", "-",
            "0", "12", ".5", "e3", "true", "null", "😀");
    for (int round = 0; round < 20_000; round++) {
      String text =
          random
              .ints(1 + random.nextInt(6), 0, pieces.size())
              .mapToObj(pieces::get)
              .collect(Collectors.joining());
      assertEquals(
          read(() -> jackson.read(text, Object.class)),
          read(() -> jackson.read(Json.write(Json.parse(text)), Object.class)),
          text);
    }
    assertThrows(IllegalArgumentException.class, () -> Json.parse("[".repeat(100_000)));
  }

  private static String read(Supplier<Object> reader) {
    try {
      return String.valueOf(reader.get());
    } catch (IllegalArgumentException e) {
      return "malformed";
    }
  }
}
