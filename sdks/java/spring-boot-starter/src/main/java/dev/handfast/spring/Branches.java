package dev.handfast.spring;

import dev.handfast.AbortedException;
import dev.handfast.Handfast;
import dev.handfast.JoinedTransaction;
import dev.handfast.OpenTransaction;
import dev.handfast.Request;
import dev.handfast.Transaction;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.internal.Internals;
import dev.handfast.internal.jdbc.Guard;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.UnexpectedRollbackException;

/**
 * The connections of one Spring transaction, and its transaction at the node. Both are taken at
 * their first use.
 *
 * <p>The writes go either through the node or to one local connection, so they commit as one.
 */
final class Branches {
  private final Supplier<Handfast> client;
  private final boolean isReadOnly;
  private final boolean isLocal;
  private final Map<ManagedDataSource, LocalConnection> locals = new LinkedHashMap<>();
  private final Map<ManagedDataSource, Connection> sessions = new LinkedHashMap<>();
  private final PoolWaits waits = new PoolWaits();
  private int isolation;
  private Transaction global;
  private String writeRefusal;

  private Branches(Supplier<Handfast> client, boolean isReadOnly, boolean isLocal, int isolation) {
    this.client = client;
    this.isReadOnly = isReadOnly;
    this.isLocal = isLocal;
    this.isolation = isolation;
  }

  static Branches of(Supplier<Handfast> client, boolean isReadOnly, int isolation) {
    return new Branches(client, isReadOnly, false, isolation);
  }

  /** For work in one database that must not involve the node. */
  static Branches local() {
    return new Branches(null, false, true, Connection.TRANSACTION_NONE);
  }

  /** For a handler, an outbox or a fence, which has begun a local transaction. */
  static Branches on(ManagedDataSource source, LocalConnection connection) {
    Branches branches = local();
    branches.locals.put(source, connection);
    return branches;
  }

  /** For a block, or for the request of a calling service. */
  static Branches in(Transaction global) {
    var branches = new Branches(null, false, false, Connection.TRANSACTION_NONE);
    branches.global = global;
    return branches;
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
    locals.values().forEach(local -> Guard.of(local.handle()).refuseWrites(message));
  }

  boolean isCalledService() {
    return global instanceof JoinedTransaction;
  }

  Connection connection(ManagedDataSource source, Duration timeLeft) throws SQLException {
    if (isReadOnly || isLocal || source.resource() == null) {
      return localConnection(source);
    }
    Connection session = sessions.get(source);
    if (session == null) {
      String resource = source.resource();
      Transaction transaction = global(resource, timeLeft);
      try {
        session =
            waits.time(
                source, () -> transaction.join(resource, resource, source.pool(), isolation));
      } catch (RuntimeException e) {
        throw new CannotCreateTransactionException("`" + resource + "` could not join", e);
      }
      sessions.put(source, session);
      refuseWrites(writeRefusal);
    }
    return session;
  }

  private Connection localConnection(ManagedDataSource source) throws SQLException {
    LocalConnection local = locals.get(source);
    if (local == null) {
      if (!isReadOnly && !locals.isEmpty()) {
        throw cannotMix(locals.keySet().iterator().next(), "`" + source.beanName() + "`");
      } else if (!isReadOnly && global != null) {
        throw cannotMix(source, "the other work of this transaction");
      }
      local = waits.time(source, () -> LocalConnection.begin(source.pool(), isReadOnly, isolation));
      locals.put(source, local);
      refuseWrites(writeRefusal);
    }
    return local.handle();
  }

  /** Opens the transaction at the node, if need be. Naming a first session saves a request. */
  Transaction global(String firstResource, Duration timeLeft) {
    if (global != null) {
      return global;
    }
    if (isLocal && locals.isEmpty()) {
      throw new IllegalTransactionStateException("Hibernate's own transaction takes no branches");
    } else if (!isReadOnly && !locals.isEmpty()) {
      String other = firstResource == null ? "other branches" : "`" + firstResource + "`";
      throw cannotMix(locals.keySet().iterator().next(), other);
    }
    Request request = Request.create();
    request = firstResource == null ? request : request.sessions(firstResource);
    request = timeLeft == null ? request : request.deadline(timeLeft);
    try {
      global = client.get().open(request);
    } catch (RuntimeException e) {
      // Even if it has opened unseen, it has no work, and nobody will commit it.
      throw new CannotCreateTransactionException("The node has not opened a transaction", e);
    }
    return global;
  }

  private RuntimeException cannotMix(ManagedDataSource local, String other) {
    String reason =
        isLocal
            ? "a handler, an outbox or a fence works in one database only"
            : "list it in `handfast.resources`";
    return new IllegalTransactionStateException(
        "`" + local.beanName() + "` cannot commit as one with " + other + ": " + reason);
  }

  /** Sets the level for later connections, and refuses if an earlier one has another. */
  void requireIsolation(int level) throws SQLException {
    boolean differs = false;
    for (Connection session : sessions.values()) {
      differs |= session.getTransactionIsolation() != level;
    }
    for (LocalConnection local : locals.values()) {
      differs |= local.handle().getTransactionIsolation() != level;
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
    try {
      if (global instanceof OpenTransaction own) {
        own.commit();
      } else if (global instanceof JoinedTransaction called) {
        called.prepare();
      }
    } catch (UnknownOutcomeException e) {
      throw new UnknownTransactionOutcomeException(global.gid(), e);
    } catch (AbortedException e) {

      throw isConflict(e)
          ? new ConcurrencyFailureException(e.getMessage(), e)
          : new UnexpectedRollbackException(e.getMessage(), e);
    }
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
