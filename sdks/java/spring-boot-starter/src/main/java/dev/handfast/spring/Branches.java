package dev.handfast.spring;

import dev.handfast.AbortedException;
import dev.handfast.JoinedTransaction;
import dev.handfast.OpenTransaction;
import dev.handfast.Transaction;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.Internals;
import dev.handfast.internal.jdbc.Guard;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.UnexpectedRollbackException;

/**
 * The connections of one Spring transaction, and its transaction at the node.
 *
 * <p>The writes go either through the node or to one local connection, so they commit as one. The
 * first database begins locally, and is handed over to the node when a second participant appears.
 */
final class Branches {
  static final int POOL_ISOLATION = Connection.TRANSACTION_NONE;

  /** It is null if the transaction can only be local, or is the node's from the start. */
  private final NodeLink node;

  private final boolean isReadOnly;
  private final Map<ManagedDataSource, LocalConnection> locals = new LinkedHashMap<>();
  private final PoolWaits waits = new PoolWaits();
  private final Savepoints savepoints = new Savepoints();
  private Map<ManagedDataSource, Connection> sessions = new LinkedHashMap<>();
  private Map<Connection, Object> routerTargets = new IdentityHashMap<>();
  private Map<ManagedDataSource, List<String>> wrapperSettings = new HashMap<>();

  /** The transaction of the only local connection, if that belongs to a resource. */
  private PooledTransaction first;

  /** Whether the sessions are those of a called service's request, which ends them. */
  private boolean sharesSessions;

  /** Whether the application has got the node's transaction, in any method of a request. */
  private AtomicBoolean isGivenOut = new AtomicBoolean();

  private boolean hasReadUncommittedMethod;
  private int isolation;
  private Transaction global;
  private String writeRefusal;

  private Branches(NodeLink node, boolean isReadOnly, int isolation, Transaction global) {
    this.node = node;
    this.isReadOnly = isReadOnly;
    this.isolation = isolation;
    this.global = global;
  }

  static Branches of(NodeLink node, boolean isReadOnly, int isolation) {
    return new Branches(node, isReadOnly, isolation, null);
  }

  /** For work in one database that must not involve the node. */
  static Branches local() {
    return new Branches(null, false, POOL_ISOLATION, null);
  }

  /** For a handler, an outbox or a fence, which has begun a local transaction. */
  static Branches on(ManagedDataSource source, LocalConnection connection) {
    Branches branches = local();
    branches.locals.put(source, connection);
    if (source.router() != null) {
      branches.noteTarget(connection.handle(), source.router().choose());
    } else {
      branches.noteTarget(connection.handle(), source.dynamicTarget());
    }
    return branches;
  }

  /** For a block, or for the request of a calling service. */
  static Branches in(Transaction global) {
    return new Branches(null, false, POOL_ISOLATION, global);
  }

  /** For an outermost method in the request that has these branches. */
  Branches forMethod(boolean isReadOnly, int isolation) {
    hasReadUncommittedMethod |= isolation == Connection.TRANSACTION_READ_UNCOMMITTED;
    var method = new Branches(null, isReadOnly, isolation, global);
    method.sessions = sessions;
    method.routerTargets = routerTargets;
    method.wrapperSettings = wrapperSettings;
    method.sharesSessions = true;
    method.isGivenOut = isGivenOut;
    return method;
  }

  Savepoints savepoints() {
    return savepoints;
  }

  /** Only a global transaction has one. */
  String gid() {
    return global.gid();
  }

  boolean isGlobal() {
    return global != null;
  }

  /** Whether the application can have added a branch. A block has its transaction at once. */
  boolean mayHaveBranches() {
    return isCalledService() ? isGivenOut.get() : global != null;
  }

  /** Returns the node's transaction for the application to add branches. */
  Transaction giveOut(Duration timeLeft) {
    isGivenOut.set(true);
    Transaction given = global(null, timeLeft);
    if (node != null && given instanceof OpenTransaction own) {
      node.openAtNode(own);
    }
    return given;
  }

  /** The settings that a wrapper behind each source has given to its connection. */
  Map<ManagedDataSource, List<String>> wrapperSettings() {
    return wrapperSettings;
  }

  boolean isConnected(ManagedDataSource source) {
    return locals.containsKey(source) || sessions.containsKey(source);
  }

  boolean hasSessions() {
    return !sessions.isEmpty();
  }

  /** A request has its own sessions, so it sees others' writes only at READ UNCOMMITTED. */
  boolean mayHaveSeenUncommitted() {
    return hasReadUncommittedMethod
        || sessions.values().stream().anyMatch(session -> !Guard.of(session).hasOnlyRead());
  }

  /** The tag of its meter. */
  String kind() {
    return global == null ? "local" : isCalledService() ? "joined" : "global";
  }

  List<Connection> connections() {
    List<Connection> all = new ArrayList<>(sessions.values());
    locals.values().forEach(local -> all.add(local.handle()));
    return all;
  }

  /** Tells the sessions that an outermost method of a called service begins or ends. */
  void noteMethod(boolean isRunning) {
    sessions.values().forEach(session -> Guard.of(session).noteMethod(isRunning));
  }

  PoolWaits waits() {
    return waits;
  }

  boolean isReadOnly() {
    return isReadOnly;
  }

  boolean refusesWrites() {
    return isReadOnly || writeRefusal != null;
  }

  /** Refuses writes on all connections with this message, or allows them again after null. */
  void refuseWrites(String message) {
    writeRefusal = message;
    sessions.values().forEach(session -> Guard.of(session).refuseWrites(message));
    for (LocalConnection local : locals.values()) {
      if (local.guard() != null) {
        local.guard().refuseWrites(message);
      }
    }
  }

  boolean isCalledService() {
    return global instanceof JoinedTransaction;
  }

  /** Whether this is an outermost method of a called service. */
  boolean isCalledMethod() {
    return sharesSessions;
  }

  /** Returns the router's target that was first noted for the connection. */
  Object noteTarget(Connection connection, Object target) {
    return routerTargets.computeIfAbsent(connection, unknown -> target);
  }

  Connection connection(
      ManagedDataSource source, Supplier<DataSource> pool, Supplier<Duration> timeLeft)
      throws SQLException {
    LocalConnection local = locals.get(source);
    Connection known = local == null ? sessions.get(source) : local.handle();
    if (known != null) {
      return known;
    }
    boolean mayHaveBranches = mayHaveBranches();
    Connection added = addConnection(source, pool.get(), timeLeft);
    if (writeRefusal != null) {
      refuseWrites(writeRefusal);
    }
    savepoints.addConnection(added, mayHaveBranches);
    return added;
  }

  private Connection addConnection(
      ManagedDataSource source, DataSource pool, Supplier<Duration> timeLeft) throws SQLException {
    if (isReadOnly || (global == null && locals.isEmpty())) {
      return beginAlone(source, pool, timeLeft);
    } else if (source.resource() == null) {
      throw cannotMix(source, "the other work of this transaction", whyLocal());
    }
    String resource = source.resource();
    Transaction transaction = global(resource, timeLeft.get());
    Connection session;
    try {
      session = waits.time(source, () -> transaction.join(resource, resource, pool, isolation));
    } catch (RuntimeException e) {
      throw new CannotCreateTransactionException("`" + resource + "` could not join", e);
    }
    if (isCalledService()) {
      Guard.of(session).noteMethod(sharesSessions);
    }
    sessions.put(source, session);
    return session;
  }

  private Connection beginAlone(
      ManagedDataSource source, DataSource pool, Supplier<Duration> timeLeft) throws SQLException {
    PooledTransaction pooled =
        waits.time(source, () -> PooledTransaction.take(pool, isReadOnly, isolation));
    if (!isReadOnly && node != null && source.resource() != null) {
      if (pooled.mustJoinAtStart() && !source.isLocalFirst()) {
        try {
          global = node.openUnlessAway(timeLeft.get(), source.resource());
        } catch (RuntimeException e) {
          pooled.rollBack();
          throw e;
        }
        if (global != null) {
          return handOver(source, pooled);
        }
      }
      first = pooled;
    }
    LocalConnection local = pooled.beginLocally();
    locals.put(source, local);
    return local.handle();
  }

  private Connection handOver(ManagedDataSource source, PooledTransaction pooled) {
    try {
      Connection session = pooled.handOver(global, source.resource());
      sessions.put(source, session);
      return session;
    } catch (SQLException | RuntimeException e) {
      throw new CannotCreateTransactionException("`" + source.resource() + "` could not join", e);
    }
  }

  /**
   * Opens the transaction at the node, if need be, and makes the local connection its session.
   *
   * @param nextResource the resource that joins next, or null
   */
  private Transaction global(String nextResource, Duration timeLeft) {
    if (global != null) {
      return global;
    } else if (node == null && locals.isEmpty()) {
      throw new IllegalTransactionStateException("Hibernate's own transaction takes no branches");
    } else if (node == null && nextResource == null) {
      throw new IllegalTransactionStateException(
          "This code runs in the local transaction of a step, a handler, an outbox or a fence, "
              + "which takes no branches: to start a saga, append an event or deliver with its "
              + "commit, use the bean WithCommit in place of `current()`");
    } else if (isReadOnly || locals.isEmpty()) {
      global = node.open(timeLeft);
      return global;
    }
    ManagedDataSource source = locals.keySet().iterator().next();
    String refusal = first == null ? whyLocal() : first.handOverRefusal();
    if (refusal != null) {
      String other = nextResource == null ? "other branches" : "`" + nextResource + "`";
      throw cannotMix(source, other, refusal);
    }
    String[] resources =
        Stream.of(source.resource(), nextResource).filter(Objects::nonNull).toArray(String[]::new);
    global = node.open(timeLeft, resources);
    locals.remove(source);
    handOver(source, first);
    return global;
  }

  private String whyLocal() {
    return node == null && global == null
        ? "a handler, an outbox or a fence works in one database only"
        : "list it in `handfast.resources`";
  }

  private static RuntimeException cannotMix(ManagedDataSource local, String other, String reason) {
    return new IllegalTransactionStateException(
        "`" + local.beanName() + "` cannot commit as one with " + other + ": " + reason);
  }

  /** Sets the level for later connections, and refuses if an earlier one has another. */
  void requireIsolation(int level) throws SQLException {
    boolean differs = false;
    for (Connection connection : connections()) {
      differs |= connection.getTransactionIsolation() != level;
    }
    if (differs) {
      throw new IllegalTransactionStateException(
          "The method asks for an isolation level, but its connection has begun with another: "
              + "set the level on the pool, or on the first method that uses the database");
    }
    isolation = level;
  }

  /**
   * Commits, or only prepares in a called service. It throws {@link
   * UnknownTransactionOutcomeException}, or any other exception if nothing has committed.
   */
  void commit() {
    while (!locals.isEmpty()) {
      locals.remove(locals.keySet().iterator().next()).commit();
    }
    if (sharesSessions) {
      return;
    }
    try {
      if (global instanceof OpenTransaction own) {
        own.commit();
      } else if (global instanceof JoinedTransaction called) {
        called.prepare();
      }
    } catch (UnknownOutcomeException e) {
      throw new UnknownTransactionOutcomeException(global.gid(), e);
    } catch (AbortedException e) {
      throw translate(e);
    }
  }

  /** What a database refuses at the prepare, it would refuse at the commit of a local one. */
  private static RuntimeException translate(AbortedException abort) {
    if (isConflict(abort)) {
      return conflict(abort);
    }
    RuntimeException translated =
        NestedExceptionUtils.getRootCause(abort) instanceof SQLException refusal
                && String.valueOf(refusal.getSQLState()).startsWith("23")
            ? LocalConnection.translate(refusal)
            : null;
    return translated != null
        ? translated
        : new UnexpectedRollbackException(abort.getMessage(), abort);
  }

  /** It has the type that Spring gives to a serialization failure, which retry rules name. */
  static ConcurrencyFailureException conflict(AbortedException abort) {
    return new CannotAcquireLockException(abort.getMessage(), abort);
  }

  /** The node also calls a passed deadline retryable, but that is no concurrency failure. */
  static boolean isConflict(AbortedException abort) {
    return abort.retryable() && !"deadline".equals(abort.code());
  }

  /** Returns the error with which a server has ended a session, or null. */
  SQLException cutOff() {
    return sessions.values().stream()
        .map(session -> Guard.of(session).cutOff())
        .filter(Objects::nonNull)
        .findFirst()
        .orElse(null);
  }

  /** Returns the status of the last called service that has responded with an error, or 0. */
  int errorStatus() {
    return global == null ? 0 : Internals.get().errorStatus(global);
  }

  /** Returns the abort of a transaction that this process has opened, or null. */
  AbortedException rollBack(Throwable cause) {
    locals.values().forEach(LocalConnection::rollBack);
    locals.clear();
    if (sharesSessions) {
      return null;
    }
    try {
      if (global instanceof OpenTransaction own) {
        return own.abort(cause);
      } else if (global instanceof JoinedTransaction called) {
        called.abort(cause);
      }
      return null;
    } catch (UnknownOutcomeException e) {
      throw new UnknownTransactionOutcomeException(global.gid(), e);
    }
  }
}
