package dev.handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import org.springframework.transaction.TransactionUsageException;

/** The open savepoints of a Spring transaction. Each is set on every connection that it takes. */
final class Savepoints {
  private final List<Level> levels = new ArrayList<>();

  /** One savepoint. */
  static final class Level {
    private final Map<Connection, Savepoint> onConnections = new IdentityHashMap<>();
    private boolean mayHaveSentBranches;

    /** Only a connection's savepoint holds deliveries back, and sees steps and calls. */
    boolean holdsBranches() {
      return !mayHaveSentBranches && !onConnections.isEmpty();
    }
  }

  Level create(List<Connection> connections) throws SQLException {
    var level = new Level();
    for (Connection connection : connections) {
      level.onConnections.put(connection, connection.setSavepoint());
    }
    levels.add(level);
    return level;
  }

  /** Takes a connection that has done no work yet. */
  void addConnection(Connection connection, boolean mayHaveBranches) throws SQLException {
    for (Level level : levels) {
      level.mayHaveSentBranches |= mayHaveBranches && level.onConnections.isEmpty();
      level.onConnections.put(connection, connection.setSavepoint());
    }
  }

  void rollBackTo(Level level) throws SQLException {
    levels.subList(indexOf(level) + 1, levels.size()).clear();
    for (var entry : level.onConnections.entrySet()) {
      entry.getKey().rollback(entry.getValue());
    }
  }

  void release(Level level) throws SQLException {
    levels.subList(indexOf(level), levels.size()).clear();
    for (var entry : level.onConnections.entrySet()) {
      entry.getKey().releaseSavepoint(entry.getValue());
    }
  }

  private int indexOf(Level level) {
    int at = levels.indexOf(level);
    if (at < 0) {
      throw new TransactionUsageException("The transaction has no such savepoint");
    }
    return at;
  }
}
