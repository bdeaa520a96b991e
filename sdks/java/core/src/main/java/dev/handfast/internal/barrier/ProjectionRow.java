package dev.handfast.internal.barrier;

import java.sql.ResultSet;
import java.sql.SQLException;
import javax.sql.DataSource;

/**
 * The position of a read model in {@code handfast_projection}. Other SDKs keep a row for each
 * version there. This is their version 1 without tables.
 */
public record ProjectionRow(String name) {
  /** It is that of the Rust client, apart from MySQL's engine. */
  public static final String SCHEMA =
      """
      CREATE TABLE IF NOT EXISTS handfast_projection (
          name varchar(64) NOT NULL,
          version bigint NOT NULL,
          position bigint NOT NULL,
          state varchar(16) NOT NULL,
          table_names text NOT NULL,
          PRIMARY KEY (name, version)
      )\
      """;

  private static final String INSERT =
      "INSERT INTO handfast_projection VALUES (?, 1, 0, 'building', '') ";
  private static final String COUNT_VERSIONED =
      "SELECT count(*) FROM handfast_projection"
          + " WHERE name = ? AND (version > 1 AND state <> 'building' OR version = 1 AND"
          + " table_names <> '')";
  private static final String LOCK =
      "SELECT position FROM handfast_projection"
          + " WHERE name = ? AND version = 1 AND state <> 'replaced' FOR UPDATE";
  private static final String ADVANCE =
      "UPDATE handfast_projection SET position = ? WHERE name = ? AND version = 1 AND position = ?";

  /** The stored position does not belong to this read model or this node. No retry helps. */
  public static final class MismatchException extends IllegalStateException {
    private static final long serialVersionUID = 1;

    public MismatchException(String message) {
      super(message);
    }
  }

  /** Creates the table and the row unless they exist, and returns the position. */
  public long open(DataSource source) throws SQLException {
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      SharedSql sql = local.sql();
      if (!sql.isMysql()) {
        // Otherwise one of two instances that start together would fail.
        sql.execute("SELECT pg_advisory_xact_lock(hashtext('handfast_projection'))");
      }
      sql.createUnlessExists(SCHEMA + (sql.isMysql() ? " ENGINE = InnoDB" : ""));
      if (number(sql, COUNT_VERSIONED) > 0) {
        throw new MismatchException(
            "another program keeps `"
                + name
                + "` with versions: give this read model another name");
      }
      String ifExists =
          sql.isMysql() ? "ON DUPLICATE KEY UPDATE name = name" : "ON CONFLICT DO NOTHING";
      try (var insert = sql.prepareText(INSERT + ifExists, name)) {
        insert.executeUpdate();
      }
      long position = lock(sql);
      local.commit();
      return position;
    }
  }

  /** Waits while another process applies events, and returns the position. */
  public long lock(SharedSql sql) throws SQLException {
    return number(sql, LOCK);
  }

  public void advance(SharedSql sql, long from, long to) throws SQLException {
    try (var update = sql.prepareText(ADVANCE, to, name, from)) {
      if (update.executeUpdate() != 1) {
        throw new SQLException("the local transaction ended while the events were applied");
      }
    }
  }

  private long number(SharedSql sql, String query) throws SQLException {
    try (var statement = sql.prepareText(query, name);
        ResultSet found = statement.executeQuery()) {
      if (!found.next()) {
        throw new MismatchException(
            "the row of `" + name + "` in `handfast_projection` is gone, or has been replaced");
      }
      return found.getLong(1);
    }
  }
}
