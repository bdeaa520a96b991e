package dev.handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.internal.JsonObject;
import java.io.IOException;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** The SDK's types, and the fields that it reads, against docs/openapi.json. */
class OpenApiTest {
  // The SDK sets these itself; `hold` is for callers that have no block, and the SDK reads
  // events outside transactions.
  private static final Set<String> LEFT_OUT =
      Set.of("open", "owner", "joinable", "wait", "hold", "read");
  private static final Map<String, String> READ_AS =
      Map.of(
          "text", "string", "number", "integer", "flag", "boolean", "object", "object", "objects",
          "array", "texts", "array", "list", "array");

  private static JsonObject schemas;

  @BeforeAll
  static void readDocument() throws IOException {
    schemas =
        JsonObject.parse(Files.readString(Path.of("../../../docs/openapi.json")))
            .object("components")
            .object("schemas");
  }

  @Test
  void eachTypeWritesExactlyTheFieldsOfItsSchema() throws ReflectiveOperationException {
    Sql sql = Sql.of("?", 1).rows(1).returns();
    Map<String, List<Fields>> types =
        Map.of(
            "BeginTransaction",
            List.of(Request.of("a").ask("shop", Call.of("POST /ask"))),
            "Branch",
            List.of(Branch.step("a", "shop")),
            "NewEvent",
            List.of(NewEvent.of("a", "A")),
            "CallObject",
            List.of(Call.of("POST /"), Call.sql(sql), Call.message(Message.of("A"))),
            "Message",
            List.of(Message.of("A")),
            "Retry",
            List.of(Retry.create()),
            "Responses",
            List.of(Responses.create()),
            "Poll",
            List.of(Poll.of("GET /")),
            "StepLimit",
            List.of(StepLimit.create()),
            "RunSaga",
            List.of(SagaRun.of("a")));
    for (Map.Entry<String, List<Fields>> type : types.entrySet()) {
      JsonObject properties = schemas.object(type.getKey()).object("properties");
      Set<String> missing = new TreeSet<>(properties.map().keySet());
      for (Fields part : withEachMethod(type.getValue())) {
        new Encoder(new PlainCodec(), false)
            .encode(part)
            .forEach(
                (name, value) -> {
                  String place = type.getKey() + "." + name;
                  assertNotNull(properties.object(name), "the API has no " + place);
                  assertTrue(
                      allows(properties.object(name), typeOf(value)),
                      place + " is no " + typeOf(value));
                  missing.removeAll(List.of(name, name.replaceFirst("_ms$", "")));
                });
      }
      missing.removeAll(LEFT_OUT);
      // A saga sends these in its defaults.
      missing.removeAll(List.of("on_exhausted", "limit"));
      assertEquals(Set.of(), missing, type.getKey());
    }
  }

  /** The compiler checks the names in {@code Wire}, which has no types. */
  @Test
  void eachFieldIsReadAsItsType() throws IOException {
    String readers = String.join("|", READ_AS.keySet());
    Pattern read = Pattern.compile("\\.(" + readers + ")\\(\\s*(?:Wire\\.)?(\\w+)\\.(\\w+)\\)");
    List<MatchResult> reads = new ArrayList<>();
    try (Stream<Path> files = Files.walk(Path.of("../core/src/main/java"))) {
      for (Path file : files.filter(Files::isRegularFile).toList()) {
        read.matcher(Files.readString(file)).results().forEach(reads::add);
      }
    }
    assertFalse(reads.isEmpty());
    for (MatchResult found : reads) {
      String key = found.group(3).toLowerCase(Locale.ROOT);
      String type = READ_AS.get(found.group(1));
      assertTrue(hasField(schemas.object(found.group(2)), key, type), found.group());
    }
  }

  private static List<Fields> withEachMethod(List<Fields> parts)
      throws ReflectiveOperationException {
    List<Fields> all = new ArrayList<>(parts);
    Fields first = parts.get(0);
    for (Method method : first.getClass().getMethods()) {
      boolean isForDefinitions =
          Set.of("onExhausted", "limit").contains(method.getName())
              || method.equals(SagaRun.class.getMethod("gid", Template.class));
      if (method.getReturnType() == first.getClass() && !isForDefinitions) {
        all.add(
            (Fields)
                method.invoke(
                    first,
                    Arrays.stream(method.getParameterTypes()).map(OpenApiTest::sample).toArray()));
      }
    }
    return all;
  }

  private static Object sample(Class<?> type) {
    if (type.isArray()) {
      return java.lang.reflect.Array.newInstance(type.getComponentType(), 0);
    } else if (type.isEnum()) {
      return type.getEnumConstants()[0];
    }
    return type == int.class
        ? 1
        : Stream.of(
                "a",
                Duration.ZERO,
                Instant.EPOCH,
                Template.of("{{a}}"),
                new Fence("a", 1),
                Expect.NONE,
                Map.of(),
                OffsetDateTime.MIN,
                Call.of("POST /"),
                Message.of("A"),
                Retry.create(),
                Responses.create(),
                SagaRun.of("a").gid("a"),
                Poll.create())
            .filter(type::isInstance)
            .findFirst()
            .orElseThrow();
  }

  private static String typeOf(Object value) {
    if (value instanceof String) {
      return "string";
    } else if (value instanceof Boolean) {
      return "boolean";
    } else if (value instanceof Number) {
      return "integer";
    }
    return value instanceof List ? "array" : "object";
  }

  private static boolean hasField(JsonObject schema, String key, String type) {
    return forms(schema)
        .map(form -> form.object("properties"))
        .filter(fields -> fields != null && fields.object(key) != null)
        .anyMatch(fields -> allows(fields.object(key), type));
  }

  private static boolean allows(JsonObject schema, String type) {
    return forms(schema)
        .anyMatch(
            form ->
                form.get("type") == null
                    || form.text("type").equals(type)
                    || form.texts("type").contains(type));
  }

  /** The alternatives or parts of a schema, or else the schema itself. */
  private static Stream<JsonObject> forms(JsonObject schema) {
    if (schema.get("$ref") instanceof String ref) {
      return forms(schemas.object(ref.substring(ref.lastIndexOf('/') + 1)));
    }
    List<JsonObject> parts =
        Stream.of("oneOf", "anyOf", "allOf")
            .flatMap(word -> schema.objects(word).stream())
            .toList();
    return parts.isEmpty() ? Stream.of(schema) : parts.stream().flatMap(OpenApiTest::forms);
  }
}
