package dev.handfast.internal.jdbc;

import static dev.handfast.internal.jdbc.Dialect.MYSQL;
import static dev.handfast.internal.jdbc.Dialect.POSTGRES;
import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.handfast.internal.jdbc.SqlEffect.Kind;
import java.util.Random;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;

class SqlEffectTest {
  private final Random random = new Random(7);

  @Test
  void savepointsAreNamedAsTheDatabaseNamesThem() {
    assertEquals(new SqlEffect(Kind.SAVEPOINT, "a"), SqlEffect.of("SAVEPOINT A;", POSTGRES));
    assertEquals(new SqlEffect(Kind.RELEASE, "A"), SqlEffect.of("release \"A\"", POSTGRES));
    assertEquals(
        new SqlEffect(Kind.RELEASE, "savepoint"), SqlEffect.of("RELEASE savepoint", POSTGRES));
    assertEquals(
        new SqlEffect(Kind.ROLLBACK_TO, "a"),
        SqlEffect.of("rollback work to savepoint a", POSTGRES));
    assertEquals(new SqlEffect(Kind.ROLLBACK_TO, "a"), SqlEffect.of("ROLLBACK TO `A`", MYSQL));
  }

  @Test
  void statementsAreClassified() {
    assertKind(
        Kind.FORBIDDEN,
        POSTGRES,
        "ROLLBACK AND CHAIN",
        "PREPARE TRANSACTION 'a'",
        "SELECT 1; SAVEPOINT a",
        "SELECT '\\'; END",
        "SELECT a$b$; END; SELECT $b$",
        "CREATE PROCEDURE a() BEGIN ATOMIC SELECT 1; END; COMMIT");
    assertKind(
        Kind.ORDINARY,
        POSTGRES,
        "",
        "PREPARE a AS SELECT 1",
        "CREATE TABLE a (); CALL commit()",
        "CREATE PROCEDURE a() BEGIN ATOMIC SELECT CASE WHEN a THEN 1 END; END");
    assertKind(
        Kind.FORBIDDEN,
        MYSQL,
        "XA END 'a'",
        "/*!50000 COMMIT */",
        "SELECT 1--1; COMMIT",
        "TRUNCATE a",
        "IF 1 THEN COMMIT; END IF");
    assertKind(Kind.OPAQUE, MYSQL, "CALL a()", "{call a()}", "SET autocommit = 0");
    assertKind(Kind.FORBIDDEN, MYSQL, "SET autocommit = 1", "SET @a = 1, @@session.AUTOCOMMIT=ON");
    assertKind(Kind.ORDINARY, MYSQL, "CREATE TEMPORARY TABLE a (b int)");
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
      assertKind(hasCommit ? Kind.FORBIDDEN : Kind.ORDINARY, dialect, sql);
      // It must end, whatever is left open.
      SqlEffect.of(sql.substring(random.nextInt(sql.length())), dialect);
      SqlEffect.of(sql.substring(0, random.nextInt(sql.length())), dialect);
    }
  }

  private String pick(String... choices) {
    return choices[random.nextInt(choices.length)];
  }

  private static void assertKind(Kind expected, Dialect dialect, String... texts) {
    for (String sql : texts) {
      assertEquals(expected, SqlEffect.of(sql, dialect).kind(), sql);
    }
  }
}
