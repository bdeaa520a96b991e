package dev.handfast.internal.guesses;

import dev.handfast.internal.jdbc.Dialect;
import dev.handfast.internal.jdbc.Lexer;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Set;

/** Tells reads from writes by their text. It cannot see what a function in a query does. */
public final class Reads {
  private static final Set<String> PLAIN_VERBS =
      Set.of(
          "select values table show describe desc set fetch move close savepoint release rollback"
              .split(" "));
  // Another statement, which may write, follows these.
  private static final Set<String> OUTER_VERBS = Set.of("with", "explain", "declare");
  private static final Set<String> WRITES = Set.of("insert", "update", "delete", "merge");

  private static final Set<String> QUERY_VERBS = Set.of("select", "with", "table", "values");
  private static final Set<String> VERBS_WITHOUT_ROWS =
      Set.of("set", "reset", "show", "savepoint", "release", "rollback");
  private static final Set<String> SAVEPOINT_VERBS = Set.of("savepoint", "release", "rollback");
  // These mark FOR UPDATE, FOR SHARE, LOCK IN SHARE MODE, and MySQL's named locks.
  private static final Set<String> LOCK_WORDS = Set.of("update", "share", "get_lock");

  // After these, a locking clause at the end would miss some tables, or not be valid.
  private static final Set<String> NOT_SIMPLE =
      Set.of("select", "table", "union", "intersect", "except", "into", "procedure", ";");

  /** What a statement does with rows. */
  enum Access {
    PLAIN_READ,
    TABLE_LOCK,
    ROW_LOCK,
    WRITE
  }

  private Reads() {}

  /** Lists the statements of a text that use rows. Null is a text that writes. */
  static List<Access> accessesOf(String sql, Dialect dialect) {
    if (sql == null) {
      return List.of(Access.WRITE);
    }
    List<Access> found = new ArrayList<>();
    String verb = null;
    for (Lexer tokens = new Lexer(sql, dialect); tokens.hasMore(); ) {
      String token = tokens.next().toLowerCase(Locale.ROOT);
      if (token.isEmpty() || token.equals(";")) {
        verb = null;
      } else if (verb == null && !token.equals("(")) {
        verb = token;
        if (QUERY_VERBS.contains(verb)) {
          found.add(Access.PLAIN_READ);
        } else if (!VERBS_WITHOUT_ROWS.contains(verb)) {
          found.add(verb.equals("lock") ? Access.TABLE_LOCK : Access.WRITE);
        }
      } else if (verb != null && QUERY_VERBS.contains(verb) && LOCK_WORDS.contains(token)) {
        found.set(found.size() - 1, Access.ROW_LOCK);
      }
    }
    return found;
  }

  /** Returns what may be names in a text of MySQL that is one plain SELECT; otherwise null. */
  static List<String> namesOfSimpleQuery(String sql) {
    Lexer tokens = new Lexer(sql, Dialect.MYSQL);
    if (!tokens.next().equalsIgnoreCase("select")) {
      return null;
    }
    List<String> names = new ArrayList<>();
    while (tokens.hasMore()) {
      String token = tokens.next();
      String word = token.toLowerCase(Locale.ROOT);
      if (NOT_SIMPLE.contains(word) || LOCK_WORDS.contains(word)) {
        return null;
      } else if (!token.startsWith("'")) {
        names.add(token.replace("`", "").replace("\"", ""));
      }
    }
    return names;
  }

  /** Returns what may be names in a text that neither locks rows nor writes; otherwise null. */
  static List<String> namesOfPlainReads(String sql, Dialect dialect) {
    List<String> names = new ArrayList<>();
    boolean isVerb = true;
    for (Lexer tokens = new Lexer(sql, dialect); tokens.hasMore(); ) {
      String token = tokens.next();
      String word = token.toLowerCase(Locale.ROOT);
      if (word.isEmpty() || word.equals(";")) {
        isVerb = true;
      } else if (isVerb && !word.equals("(")) {
        isVerb = false;
        if (!QUERY_VERBS.contains(word) && !SAVEPOINT_VERBS.contains(word)) {
          return null;
        }
      } else if (WRITES.contains(word) || word.equals("share") || word.equals("into")) {
        return null;
      } else if (word.charAt(0) == '"' || word.charAt(0) == '`') {
        names.add(token.replace("`", "").replace("\"", ""));
      } else if (Character.isLetter(word.charAt(0)) || word.charAt(0) == '_') {
        names.add(dialect == Dialect.POSTGRES ? word : token);
      }
    }
    return names;
  }

  public static boolean onlyReads(String sql, Dialect dialect) {
    String verb = null;
    String previous = "";
    for (Lexer tokens = new Lexer(sql, dialect); tokens.hasMore(); ) {
      String token = tokens.next().toLowerCase(Locale.ROOT);
      if (token.isEmpty() || token.equals(";")) {
        verb = null;
      } else if (verb == null && !token.equals("(")) {
        verb = token;
        if (!PLAIN_VERBS.contains(verb) && !OUTER_VERBS.contains(verb)) {
          return false;
        }
      } else if (verb != null && OUTER_VERBS.contains(verb) && WRITES.contains(token)) {
        // FOR UPDATE and FOR NO KEY UPDATE only lock.
        if (!previous.equals("for") && !previous.equals("key")) {
          return false;
        }
      } else if (token.equals("into") && dialect == Dialect.POSTGRES) {
        // SELECT INTO makes a table.
        return false;
      }
      previous = token;
    }
    return true;
  }
}
