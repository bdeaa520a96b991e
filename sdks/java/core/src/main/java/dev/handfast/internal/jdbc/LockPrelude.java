package dev.handfast.internal.jdbc;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Puts a leading LOCK TABLE before the snapshot.
 *
 * <p>Above read committed, PostgreSQL takes a transaction's snapshot at its first query, and the
 * SDK's opening statements are queries. After a later LOCK, the application would not see what the
 * lock's last holder has committed. So if a LOCK comes before the application's first query, the
 * transaction begins again with that lock.
 */
final class LockPrelude {
  // The isolation level, how to set what a LOCK depends on without a query,
  // and how to restore what the SDK's statements depend on.
  private static final String SETTINGS =
      """
      SELECT current_setting('transaction_isolation'),
      string_agg(concat('SET LOCAL ', name, ' = ', CASE name WHEN 'search_path' THEN (
      SELECT coalesce(string_agg(quote_ident(s), ', '), 'pg_catalog')
      FROM unnest(current_schemas(false)) s) ELSE quote_literal(current_setting(name)) END), '; '),
      'SELECT ' || string_agg(concat('set_config(', quote_literal(name), ', ',
      quote_literal(current_setting(name)), ', true)'), ', ') FILTER (WHERE n > 3)
      FROM unnest(ARRAY['application_name', 'statement_timeout',
      'idle_in_transaction_session_timeout', 'lock_timeout', 'search_path', 'role'])
      WITH ORDINALITY AS setting (name, n)
      """;
  private static final String FAIL_AS_THE_LOCK =
      "DO 'BEGIN RAISE ''Handfast could not take the lock''; END'";
  private static final Set<String> SNAPSHOT_FREE_VERBS =
      Set.of("lock", "set", "reset", "show", "savepoint", "release", "rollback");
  // It is for tokens with a space between them. The second group is a weaker mode.
  private static final Pattern LOCK_MODE =
      Pattern.compile(
          "(?i)(lock .*?)(?: in access exclusive mode|( in [a-z ]+ mode))?((?: nowait)?)(?: ;)?");

  private record Settings(String level, String apply, String restore) {
    /**
     * Returns the statement to send before the snapshot.
     *
     * <p>ACCESS EXCLUSIVE gives the transaction its id. If that precedes a serializable snapshot,
     * PostgreSQL never sees the prepared transaction end, and fails later ones until it restarts.
     * EXCLUSIVE keeps all writers out too, and the application's own statement raises the mode.
     */
    String earlyLock(String sql) {
      List<String> words = new ArrayList<>();
      for (Lexer tokens = new Lexer(sql, Dialect.POSTGRES); tokens.hasMore(); ) {
        words.add(tokens.next());
      }
      Matcher parts = LOCK_MODE.matcher(String.join(" ", words).strip());
      return level.equals("serializable") && parts.matches() && parts.group(2) == null
          ? parts.group(1) + " IN EXCLUSIVE MODE" + parts.group(3)
          : sql;
    }
  }

  /** The statements at the start of a text that take no snapshot. */
  private record Start(List<String> statements, List<String> locks, boolean isWholeText) {}

  private final Guard guard;
  private final BorrowedConnection connection;
  private final List<Guard.Precaution> openings = new ArrayList<>();
  private final List<String> statements = new ArrayList<>();
  private final List<String> locks = new ArrayList<>();
  private boolean isOver;

  LockPrelude(Guard guard, BorrowedConnection connection) {
    this.guard = guard;
    this.connection = connection;
  }

  void addOpening(Guard.Precaution opening) {
    if (!isOver && connection.dialect() == Dialect.POSTGRES) {
      openings.add(opening);
    }
  }

  /** The application may have done work, so the transaction can no longer begin again. */
  void end() {
    isOver = true;
    openings.clear();
  }

  /** Sends the text, once its leading locks precede the snapshot. Null is a text that writes. */
  Object send(String sql, Guard.DriverCall send) throws SQLException {
    if (openings.isEmpty() || sql == null) {
      end();
      return send.run();
    }
    Start next = startOf(sql);
    if (!next.locks.isEmpty()) {
      connection.checkWithFilters(sql);
      lockFirst(next);
    }
    if (!next.isWholeText) {
      end();
    }
    Object result = send.run();
    statements.addAll(next.statements);
    locks.addAll(next.locks);
    return result;
  }

  private static Start startOf(String sql) {
    List<String> statements = new ArrayList<>();
    List<String> locks = new ArrayList<>();
    for (Lexer tokens = new Lexer(sql, Dialect.POSTGRES); tokens.hasMore(); ) {
      int from = tokens.position();
      String verb = tokens.next().toLowerCase(Locale.ROOT);
      if (verb.isEmpty() || verb.equals(";")) {
        continue;
      } else if (!SNAPSHOT_FREE_VERBS.contains(verb)) {
        return new Start(statements, locks, false);
      }
      for (String token = verb; !token.isEmpty() && !token.equals(";"); ) {
        token = tokens.next();
      }
      // The line break ends a comment.
      String text = sql.substring(from, tokens.position()) + "\n";
      statements.add(text);
      if (verb.equals("lock")) {
        locks.add(text);
      }
    }
    return new Start(statements, locks, true);
  }

  private void lockFirst(Start next) throws SQLException {
    Settings current = readSettings();
    if (current.level.startsWith("read ")) {
      return;
    }
    SQLException lockFailure;
    try {
      lockFailure = beginAgain(current, next);
    } catch (SQLException | RuntimeException e) {
      throw guard.fail("the transaction could not begin with its lock: " + e.getMessage(), e);
    }
    if (lockFailure != null) {
      try {
        connection.send(List.of(FAIL_AS_THE_LOCK));
      } catch (SQLException intended) {
        // As after the application's own LOCK, only a rollback to a savepoint lets it go on.
      }
      throw lockFailure;
    }
  }

  /** Leaves the transaction as it was, but for the new locks. Returns their failure, or null. */
  private SQLException beginAgain(Settings current, Start next) throws SQLException {
    connection.send(List.of("ROLLBACK AND CHAIN"));
    Settings original = readSettings();
    SQLException lockFailure = null;
    try {
      // A text with a LOCK has no savepoint, and its settings may be meant for that lock.
      lock(current, next.statements, original);
    } catch (SQLException e) {
      lockFailure = e;
      lock(current, List.of(), original);
    }
    for (Guard.Precaution opening : openings) {
      opening.take();
    }
    connection.send(statements);
    return lockFailure;
  }

  private void lock(Settings current, List<String> more, Settings original) throws SQLException {
    List<String> all = new ArrayList<>(List.of("ROLLBACK AND CHAIN", current.apply));
    locks.forEach(sql -> all.add(current.earlyLock(sql)));
    more.forEach(sql -> all.add(current.earlyLock(sql)));
    all.add(original.restore);
    connection.send(all);
  }

  private Settings readSettings() throws SQLException {
    try (Statement statement = connection.forOwnSql().createStatement();
        ResultSet row = statement.executeQuery(SETTINGS)) {
      row.next();
      return new Settings(row.getString(1), row.getString(2), row.getString(3));
    }
  }
}
