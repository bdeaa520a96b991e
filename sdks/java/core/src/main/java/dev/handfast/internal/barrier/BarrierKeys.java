package dev.handfast.internal.barrier;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;

/** Reads, blanks and removes the barrier's rows by their keys. */
public final class BarrierKeys {
  /** The key of a row. */
  public record Key(String gid, String branch) {}

  /** The columns in whose order rows are read. */
  public record Cursor(long seenMs, Key key) {}

  private BarrierKeys() {}

  /** Returns the first rows after {@code last} whose {@code seen_ms} is below {@code untilMs}. */
  public static List<Cursor> after(DataSource source, Cursor last, long untilMs, int most)
      throws SQLException {
    List<Cursor> found = new ArrayList<>();
    Object[] values = {last.seenMs, untilMs, last.seenMs, last.key.gid, last.key.branch, most};
    try (LocalTransaction local = LocalTransaction.begin(source);
        PreparedStatement statement = local.sql().prepare("barrier.keys_after", values);
        ResultSet rows = statement.executeQuery()) {
      while (rows.next()) {
        found.add(new Cursor(rows.getLong(1), new Key(rows.getString(2), rows.getString(3))));
      }
    }
    return found;
  }

  /** Blanks the outputs of the rows in one transaction, and gives them this {@code seen_ms}. */
  public static void blank(DataSource source, List<Key> keys, long seenMs) throws SQLException {
    if (keys.isEmpty()) {
      return;
    }
    byte[] mark = Outputs.OMITTED.getBytes(UTF_8);
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      for (Key key : keys) {
        local.sql().count("barrier.blank", mark, seenMs, key.gid(), key.branch());
      }
      local.commit();
    }
  }

  /** Removes blanked rows in one transaction. */
  public static void remove(DataSource source, List<Key> keys) throws SQLException {
    if (keys.isEmpty()) {
      return;
    }
    try (LocalTransaction local = LocalTransaction.begin(source)) {
      for (Key key : keys) {
        local.sql().count("barrier.remove", key.gid(), key.branch());
      }
      local.commit();
    }
  }
}
