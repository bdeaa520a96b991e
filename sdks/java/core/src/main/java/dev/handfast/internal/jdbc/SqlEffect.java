package dev.handfast.internal.jdbc;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Pattern;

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
  private static final Set<String> MYSQL_OPAQUE = Set.of("call", "execute", "{");
  // The first words of MariaDB's compound statements, except BEGIN NOT ATOMIC.
  private static final Set<String> COMPOUNDS =
      Set.of("case", "for", "if", "loop", "repeat", "while");
  private static final Set<String> MYSQL_IMPLICIT_COMMITS =
      Set.of(
          ("alter analyze cache check create drop flush grant install lock optimize rename "
                  + "repair reset revoke truncate uninstall")
              .split(" "));
  private static final Pattern COMMITS_NOTHING =
      Pattern.compile(
          "(create (or replace )?temporary table|drop (temporary|prepare)|truncate \\(|"
              + "analyze (select|insert|update|delete|replace|with|format)) ");
  private static final Pattern CONTROL_IN_COMPOUND =
      Pattern.compile("(commit|rollback|savepoint|xa|start transaction|set password) ");
  // A column may be called `begin`, so this counts only after a semicolon.
  private static final Pattern BEGINS_TRANSACTION = Pattern.compile("begin (; |work |$)");
  private static final Pattern ENABLES_AUTOCOMMIT =
      Pattern.compile("autocommit (: )?= (?!(0|off|false|'off') )");

  // In these, no function or trigger can end the transaction.
  private static final Set<String> QUERY_VERBS =
      Set.of("select", "insert", "update", "delete", "merge", "with");

  /** It takes no semicolon even in quotes, whose end depends on the server's settings. */
  static boolean isOneQuery(String sql, Dialect dialect) {
    return sql.indexOf(';') < 0
        && QUERY_VERBS.contains(new Lexer(sql, dialect).next().toLowerCase(Locale.ROOT));
  }

  static SqlEffect of(String sql, Dialect dialect) {
    if (isOneQuery(sql, dialect)) {
      return NONE;
    }
    return Backslashes.effectByText(sql, dialect, ofTokens(new Lexer(sql, dialect), dialect));
  }

  static SqlEffect ofTokens(Lexer tokens, Dialect dialect) {
    SqlEffect found = NONE;
    int count = 0;
    while (tokens.hasMore()) {
      Deque<String> head = nextHead(tokens, dialect);
      if (!head.isEmpty()) {
        count++;
        found = found.max(ofHead(head, dialect));
      }
    }
    return count > 1 ? found.amongOthers() : found;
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

  /**
   * Skips a statement, and returns its first tokens; for MySQL's SET, all of them. A compound
   * statement takes all tokens of the text, because only a parser could find its end.
   */
  private static Deque<String> nextHead(Lexer tokens, Dialect dialect) {
    Deque<String> head = new ArrayDeque<>();
    String previous = "";
    boolean isInBody = false;
    boolean keepsAll = false;
    for (String token = tokens.next();
        !token.isEmpty() && (isInBody || !token.equals(";"));
        token = tokens.next()) {
      if (head.size() < HEAD_MAX || keepsAll) {
        head.add(token);
      }
      if (dialect == Dialect.MYSQL && head.size() <= 2) {
        isInBody = isCompound(head);
        keepsAll = isInBody || head.getFirst().equalsIgnoreCase("set");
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
    String verb = head.getFirst().toLowerCase(Locale.ROOT);
    if (dialect == Dialect.MYSQL) {
      if (verb.equals("set") || isCompound(head)) {
        return ofAll(List.copyOf(head), !verb.equals("set"));
      } else if (MYSQL_IMPLICIT_COMMITS.contains(verb)) {
        return begins(List.copyOf(head), COMMITS_NOTHING) ? NONE : refused(verb);
      }
    }
    head.removeFirst();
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
    return verb.equals("load") && take(head, "index") ? refused(verb) : NONE;
  }

  private static boolean isCompound(Deque<String> head) {
    String verb = head.getFirst().toLowerCase(Locale.ROOT);
    return COMPOUNDS.contains(verb)
        || (verb.equals("begin")
            && head.stream().skip(1).limit(1).anyMatch("not"::equalsIgnoreCase));
  }

  /** Reads all tokens of a SET or a compound statement. */
  private static SqlEffect ofAll(List<String> tokens, boolean isCompound) {
    for (int at = 1; at < tokens.size(); at++) {
      String word = tokens.get(at).toLowerCase(Locale.ROOT);
      String previous = tokens.get(at - 1);
      List<String> rest = tokens.subList(at, tokens.size());
      boolean isUserVariable = previous.equals("@") && !tokens.get(at - 2).equals("@");
      if (word.equals("autocommit") && !isUserVariable && begins(rest, ENABLES_AUTOCOMMIT)) {
        return forbidden("turning `autocommit` on");
      } else if (at == 1 && !isCompound && word.equals("password")) {
        return refused("set password");
      } else if (isCompound && !previous.equals("@") && !previous.equals(".")) {
        boolean commits = MYSQL_IMPLICIT_COMMITS.contains(word) && !begins(rest, COMMITS_NOTHING);
        boolean beginsAnother = previous.equals(";") && begins(rest, BEGINS_TRANSACTION);
        if (commits || beginsAnother || begins(rest, CONTROL_IN_COMPOUND)) {
          return forbidden(refused(word).name + " in a compound statement");
        }
      }
    }
    return new SqlEffect(Kind.OPAQUE, "");
  }

  /** Matches the first tokens in lower case, each with a space after it. */
  private static boolean begins(List<String> tokens, Pattern pattern) {
    String phrase = String.join(" ", tokens.subList(0, Math.min(tokens.size(), 5))) + " ";
    return pattern.matcher(phrase.toLowerCase(Locale.ROOT)).lookingAt();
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
