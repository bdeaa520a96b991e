package dev.handfast.internal.guesses;

import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Dialect;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Collection;

/** Asks the database whether queries do more than their text shows, by the names in them. */
final class HiddenWork {
  private static final String VIEWS_AND_FUNCTIONS =
      """
      SELECT 1 FROM information_schema.tables WHERE FIND_IN_SET(table_name, ?)
      AND FIND_IN_SET(table_schema, CONCAT_WS(',', DATABASE(), ?)) AND table_type = 'VIEW'
      UNION ALL SELECT 1 FROM information_schema.routines WHERE FIND_IN_SET(routine_name, ?)
      AND FIND_IN_SET(routine_schema, CONCAT_WS(',', DATABASE(), ?))
      """;
  // A rollback takes nothing from the functions in the pattern. The SDK has written to one table.
  private static final String POSTGRES_EFFECTS =
      """
      SELECT 1 FROM pg_proc WHERE proname = ANY (string_to_array(?, ',')::name[])
      AND provolatile = 'v' AND proname
      !~ '^(pg_(try_)?advisory_(un)?lock|(nextval|random|clock_timestamp|gen_random_uuid)$)'
      UNION ALL SELECT 1 FROM pg_locks JOIN pg_class ON pg_class.oid = relation
      WHERE pid = pg_backend_pid() AND mode <> 'AccessShareLock' AND relkind IN ('r', 'p', 'f')
      HAVING count(DISTINCT relation) > 1
      """;

  private HiddenWork() {}

  /** In MySQL, a view or a stored function may read the snapshot even in a locking read. */
  static boolean mayRead(BorrowedConnection connection, Collection<String> names)
      throws SQLException {
    return findsRow(connection, VIEWS_AND_FUNCTIONS, 4, names);
  }

  /** Whether the transaction's queries may have done something that a rollback would undo. */
  static boolean mayWrite(BorrowedConnection connection, Collection<String> names)
      throws SQLException {
    return connection.dialect() == Dialect.POSTGRES
        ? findsRow(connection, POSTGRES_EFFECTS, 1, names)
        : findsRow(connection, VIEWS_AND_FUNCTIONS, 4, names);
  }

  private static boolean findsRow(
      BorrowedConnection connection, String sql, int parameters, Collection<String> names)
      throws SQLException {
    try (PreparedStatement query = connection.forOwnSql().prepareStatement(sql)) {
      for (int parameter = 1; parameter <= parameters; parameter++) {
        query.setString(parameter, String.join(",", names));
      }
      try (ResultSet rows = query.executeQuery()) {
        return rows.next();
      }
    }
  }
}
