package dev.handfast.internal.jdbc;

import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Splits SQL into tokens as the database does, as far as that decides where statements end. */
public final class Lexer {
  // PostgreSQL continues a string, with its escapes, at a quote that follows a line break.
  private static final Pattern CONTINUATION =
      Pattern.compile("[ \\t\\f\\x0B]*(?:--[^\\n\\r]*+)?[\\n\\r](?:\\s|--[^\\n\\r]*+)*+'");

  private final String sql;
  private final boolean isPostgres;
  private final boolean isInverted;
  private int at;

  public Lexer(String sql, Dialect dialect) {
    this(sql, dialect, false);
  }

  /** For {@code isInverted}, see {@link Backslashes}. */
  Lexer(String sql, Dialect dialect, boolean isInverted) {
    this.sql = sql;
    this.isInverted = isInverted;
    this.isPostgres = dialect == Dialect.POSTGRES;
  }

  int position() {
    return at;
  }

  public boolean hasMore() {
    return at < sql.length();
  }

  /** Returns a word, a quoted text with its quotes, or a sign. It returns "" at the end. */
  public String next() {
    while (hasMore()) {
      int start = at;
      at = isPostgres ? endOfPostgresBlank() : endOfMysqlBlank();
      if (at == start) {
        at = endOfToken();
        return sql.substring(start, at);
      }
    }
    return "";
  }

  private int endOfPostgresBlank() {
    if (isNext("--")) {
      return Math.min(after(at, "\n"), after(at, "\r"));
    } else if (!isNext("/*")) {
      return charAt(at) <= ' ' ? at + 1 : at;
    }
    int depth = 0;
    for (int i = at; i < sql.length(); i++) {
      if (sql.startsWith("/*", i)) {
        depth++;
        i++;
      } else if (sql.startsWith("*/", i)) {
        i++;
        if (--depth == 0) {
          return i + 1;
        }
      }
    }
    return sql.length();
  }

  private int endOfMysqlBlank() {
    if (isNext("#") || (isNext("--") && charAt(at + 2) <= ' ')) {
      return after(at, "\n");
    } else if (isNext("/*!") || isNext("/*M!")) {
      // The server runs what is inside, so only the two ends are comments.
      int end = after(at, "!");
      while (isDigit(charAt(end))) {
        end++;
      }
      return end;
    } else if (isNext("*/") && !isNext("*/*")) {
      return at + 2;
    } else if (isNext("/*")) {
      return after(at + 2, "*/");
    }
    return charAt(at) <= ' ' ? at + 1 : at;
  }

  private int endOfToken() {
    char first = charAt(at);
    if (first == (isPostgres ? '"' : '`')) {
      return endOfQuoted(at, false);
    } else if (first == '\'' || first == '"') {
      return endOfQuoted(at, isPostgres == isInverted);
    } else if (isPostgres && (isNext("e'") || isNext("E'"))) {
      int end = endOfQuoted(at + 1, true);
      for (Matcher more = CONTINUATION.matcher(sql); more.region(end, sql.length()).lookingAt(); ) {
        end = endOfQuoted(more.end() - 1, true);
      }
      return end;
    }
    boolean isDollar = isPostgres && first == '$';
    int end = isDollar ? at + 1 : at;
    while (isInWord(charAt(end)) && !(isDollar && charAt(end) == '$')) {
      end++;
    }
    if (!isDollar) {
      return Math.max(end, at + 1);
    }
    boolean isQuote = charAt(end) == '$' && !isDigit(charAt(at + 1));
    return isQuote ? after(end + 1, sql.substring(at, end + 1)) : at + 1;
  }

  private int endOfQuoted(int start, boolean hasBackslashes) {
    char quote = charAt(start);
    for (int i = start + 1; i < sql.length(); i++) {
      char c = charAt(i);
      if ((hasBackslashes && c == '\\') || (c == quote && charAt(i + 1) == quote)) {
        i++;
      } else if (c == quote) {
        return i + 1;
      }
    }
    return sql.length();
  }

  /** The end of the next mark, or of the text if there is none. */
  private int after(int from, String mark) {
    int found = sql.indexOf(mark, from);
    return found < 0 ? sql.length() : found + mark.length();
  }

  private boolean isNext(String text) {
    return sql.startsWith(text, at);
  }

  private char charAt(int index) {
    return index < sql.length() ? sql.charAt(index) : 0;
  }

  private static boolean isDigit(char c) {
    return '0' <= c && c <= '9';
  }

  private static boolean isInWord(char c) {
    return c == '_' || c == '$' || c >= 0x80 || Character.isLetterOrDigit(c);
  }
}
