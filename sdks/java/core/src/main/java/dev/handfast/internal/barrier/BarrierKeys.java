package dev.handfast.internal.barrier;

import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;

/** Reads and removes the barrier's rows by their keys. */
public final class BarrierKeys {
  /** The key of a row. */
  public record Key(String gid, String branch) {}

  private BarrierKeys() {}

  /** Returns the first keys whose gids follow this one. */
  public static List<Key> after(DataSource source, String gid, int most) throws SQLException {
    List<Key> keys = new ArrayList<>();
    try (LocalTransaction local = LocalTransaction.begin(source);
        PreparedStatement statement = local.sql().prepare("barrier.keys_after", gid, most);
        ResultSet rows = statement.executeQuery()) {
      while (rows.next()) {
        keys.add(new Key(rows.getString(1), rows.getString(2)));
      }
    }
    return keys;
  }

  /** Removes the rows in one transaction. */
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
