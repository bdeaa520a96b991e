package dev.handfast.internal.jdbc;

import static dev.handfast.internal.jdbc.Dialect.MYSQL;
import static dev.handfast.internal.jdbc.Dialect.POSTGRES;
import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.handfast.internal.jdbc.SqlEffect.Kind;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Locale;
import java.util.Random;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;

class SqlEffectTest {
  private final Random random = new Random(7);

  @Test
  void statementsAreClassified() throws IOException {
    for (String line : Files.readAllLines(Path.of("../../conformance/statements.txt"))) {
      if (!line.isEmpty() && !line.startsWith("#")) {
        String[] fields = line.replace("<LF>", "\n").replace("<CR>", "\r").split(" \\| ", 3);
        SqlEffect expected = SqlEffect.NONE;
        for (String verdict : fields[1].split(" ")) {
          expected = expected.max(effectOf(verdict.split(":")));
        }
        expected = fields[1].contains(" ") ? expected.amongOthers() : expected;
        SqlEffect found = SqlEffect.of(fields[2], fields[0].equals("mysql") ? MYSQL : POSTGRES);
        assertEquals(expected.kind(), found.kind(), line);
        if (found.kind() != Kind.FORBIDDEN) {
          assertEquals(expected, found, line);
        }
      }
    }
    assertEquals(Kind.OPAQUE, SqlEffect.of("{call a()}", MYSQL).kind());
  }

  private static SqlEffect effectOf(String[] verdict) {
    return switch (verdict[0]) {
      case "", "work" -> SqlEffect.NONE;
      case "hidden", "set" -> new SqlEffect(Kind.OPAQUE, "");
      case "begin", "commit", "rollback", "end" -> SqlEffect.forbidden("");
      default -> new SqlEffect(Kind.valueOf(verdict[0].toUpperCase(Locale.ROOT)), verdict[1]);
    };
  }

  @Test
  void aCommitIsFoundExactlyWhereItWouldRun() {
    for (int round = 0; round < 5000; round++) {
      boolean isPostgres = random.nextBoolean();
      Dialect dialect = isPostgres ? POSTGRES : MYSQL;
      Supplier<String> comment =
          () ->
              isPostgres
                  ? pick(" ", "\n", "--;commit '\n", "--\r", "/* /* ' */ ;commit; */")
                  : pick(" ", "\n", "-- ;commit '\n", "#;commit `\n", "/* /* ';commit; */");
      Supplier<String> value =
          () ->
              isPostgres
                  ? pick(
                      "';commit;''--'",
                      "'\\'",
                      "E'\\';commit;'",
                      "\";commit;'\"",
                      "$a$;commit;$$'$a$",
                      "$1")
                  : pick(
                      "';commit;''#'",
                      "'\\';commit;'",
                      "\"\\\";commit;\"",
                      "`;commit;\\`",
                      "'\\\\'",
                      "?");
      String sql = "";
      boolean hasCommit = false;
      for (int count = random.nextInt(3); count >= 0; count--) {
        boolean ends = random.nextInt(5) == 0;
        hasCommit |= ends;
        String statement =
            ends
                ? pick("commit", "COMMIT WORK", "Rollback")
                : "SELECT " + value.get() + " " + value.get();
        sql += comment.get() + statement + comment.get() + ";";
      }
      assertEquals(
          hasCommit ? Kind.FORBIDDEN : Kind.ORDINARY, SqlEffect.of(sql, dialect).kind(), sql);
      // It must end, whatever is left open.
      SqlEffect.of(sql.substring(random.nextInt(sql.length())), dialect);
      SqlEffect.of(sql.substring(0, random.nextInt(sql.length())), dialect);
    }
  }

  private String pick(String... choices) {
    return choices[random.nextInt(choices.length)];
  }
}
