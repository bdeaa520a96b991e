package dev.handfast.internal.jdbc;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Locale;
import java.util.Set;

/**
 * What a text of SQL does to the transaction.
 *
 * @param name the savepoint; or for people, what is forbidden
 */
record SqlEffect(Kind kind, String name) {
  /** In rising order: a text with several statements has the highest kind among them. */
  enum Kind {
    ORDINARY,
    /** It runs statements that are not in its text, and in MySQL these can commit. */
    OPAQUE,
    SAVEPOINT,
    RELEASE,
    ROLLBACK_TO,
    /** It would end the transaction. */
    FORBIDDEN
  }

  static final SqlEffect NONE = new SqlEffect(Kind.ORDINARY, "");

  // The longest form is ROLLBACK WORK TO SAVEPOINT name. One more shows that something follows.
  private static final int HEAD_MAX = 6;
  private static final Set<String> ENDS = Set.of("begin", "start", "commit", "end", "abort", "xa");
  // `{` begins JDBC's escape for a call.
  private static final Set<String> MYSQL_OPAQUE = Set.of("call", "execute", "set", "{");
  private static final Set<String> MYSQL_OFF = Set.of("0", "off", "false", "'off'");
  private static final Set<String> MYSQL_IMPLICIT_COMMITS =
      Set.of(
          ("alter analyze cache check create drop flush grant install lock optimize rename "
                  + "repair reset revoke truncate uninstall")
              .split(" "));

  static SqlEffect of(String sql, Dialect dialect) {
    SqlEffect found = NONE;
    int count = 0;
    for (Lexer tokens = new Lexer(sql, dialect); tokens.hasMore(); ) {
      Deque<String> head = nextHead(tokens, dialect);
      if (!head.isEmpty()) {
        count++;
        found = found.max(ofHead(head, dialect));
      }
    }
    if (found.kind == Kind.OPAQUE && enablesAutocommit(sql)) {
      return forbidden("turning `autocommit` on");
    }
    return count > 1 ? found.amongOthers() : found;
  }

  /** In MySQL, that commits. */
  private static boolean enablesAutocommit(String sql) {
    for (Lexer tokens = new Lexer(sql, Dialect.MYSQL); tokens.hasMore(); ) {
      if (tokens.next().equalsIgnoreCase("autocommit")
          && tokens.next().equals("=")
          && !MYSQL_OFF.contains(tokens.next().toLowerCase(Locale.ROOT))) {
        return true;
      }
    }
    return false;
  }

  SqlEffect max(SqlEffect other) {
    return other.kind.compareTo(kind) > 0 ? other : this;
  }

  /** After an error in a batch, it would not be known whether a savepoint's statement has run. */
  SqlEffect amongOthers() {
    boolean isForSavepoint = kind.compareTo(Kind.SAVEPOINT) >= 0 && kind != Kind.FORBIDDEN;
    return isForSavepoint
        ? forbidden("a savepoint in a batch or text with other statements")
        : this;
  }

  static SqlEffect forbidden(String action) {
    return new SqlEffect(Kind.FORBIDDEN, action);
  }

  /** Skips a statement, and returns its first tokens. */
  private static Deque<String> nextHead(Lexer tokens, Dialect dialect) {
    Deque<String> head = new ArrayDeque<>();
    String previous = "";
    boolean isInBody = false;
    for (String token = tokens.next();
        !token.isEmpty() && (isInBody || !token.equals(";"));
        token = tokens.next()) {
      if (head.size() < HEAD_MAX) {
        head.add(token);
      }
      // The body of a PostgreSQL function has semicolons of its own.
      if (dialect == Dialect.POSTGRES && head.getFirst().equalsIgnoreCase("create")) {
        boolean isFirst = previous.equals(";") || previous.equalsIgnoreCase("atomic");
        if (previous.equalsIgnoreCase("begin") && token.equalsIgnoreCase("atomic")) {
          isInBody = true;
        } else if (isFirst && token.equalsIgnoreCase("end")) {
          isInBody = false;
        }
      }
      previous = token;
    }
    return head;
  }

  private static SqlEffect ofHead(Deque<String> head, Dialect dialect) {
    String verb = head.removeFirst().toLowerCase(Locale.ROOT);
    if (ENDS.contains(verb) || (verb.equals("prepare") && take(head, "transaction"))) {
      return refused(verb);
    } else if (verb.equals("savepoint")) {
      return named(Kind.SAVEPOINT, verb, head, dialect);
    } else if (verb.equals("release")) {
      take(head, "savepoint");
      return named(Kind.RELEASE, verb, head, dialect);
    } else if (verb.equals("rollback")) {
      take(head, "work");
      take(head, "transaction");
      if (!take(head, "to")) {
        return refused(verb);
      }
      take(head, "savepoint");
      return named(Kind.ROLLBACK_TO, verb, head, dialect);
    } else if (dialect == Dialect.POSTGRES) {
      return NONE;
    } else if (MYSQL_OPAQUE.contains(verb)) {
      return new SqlEffect(Kind.OPAQUE, "");
    }
    return MYSQL_IMPLICIT_COMMITS.contains(verb) && !take(head, "temporary") ? refused(verb) : NONE;
  }

  /** Removes the next token if it is this keyword, and not the last one. */
  private static boolean take(Deque<String> rest, String keyword) {
    boolean isNext = rest.size() > 1 && rest.getFirst().equalsIgnoreCase(keyword);
    if (isNext) {
      rest.removeFirst();
    }
    return isNext;
  }

  private static SqlEffect refused(String verb) {
    return forbidden("`" + verb.toUpperCase(Locale.ROOT) + "`");
  }

  private static SqlEffect named(Kind kind, String verb, Deque<String> rest, Dialect dialect) {
    if (rest.size() != 1) {
      return refused(verb);
    }
    String name = rest.getFirst().replaceAll("^[\"`]|[\"`]$", "");
    boolean keepsCase = dialect == Dialect.POSTGRES && !name.equals(rest.getFirst());
    return new SqlEffect(kind, keepsCase ? name : name.toLowerCase(Locale.ROOT));
  }
}
