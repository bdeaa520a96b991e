package dev.handfast.internal.jdbc;

import dev.handfast.internal.guesses.Reads;
import dev.handfast.internal.guesses.StaleReads;
import java.lang.reflect.Proxy;
import java.sql.Array;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;

/**
 * Keeps the application's statements on one connection inside a transaction that the SDK controls.
 * It sees them one at a time.
 */
public final class Guard {
  private static final String INVALID_TRANSACTION_STATE = "25000";
  private static final String READ_ONLY_TRANSACTION = "25006";
  private static final String FAILED_TRANSACTION = "25P02";
  private static final int MYSQL_IN_TRANSACTION = 1568;

  /** A call of the driver. */
  interface DriverCall {
    Object run() throws SQLException;
  }

  /** A statement of the SDK that prevents or reveals the end of the transaction. */
  public interface Precaution {
    void take() throws SQLException;
  }

  private record OpenSavepoint(String name, int earlierHooks, Thread maker) {}

  private final BorrowedConnection connection;
  private final Connection handle;
  private volatile LockPrelude prelude;
  private volatile Precaution restart;
  private volatile StaleReads staleReads;
  private volatile boolean mayHaveFailed;
  private volatile boolean mayHaveWritten;
  // It is held while a statement runs.
  private final ReentrantLock turn = new ReentrantLock();
  private final Set<Statement> statements = Collections.newSetFromMap(new IdentityHashMap<>());
  private volatile Statement running;
  private volatile boolean isSealed;
  private volatile boolean hasConflict;
  private volatile SQLException failure;
  private volatile SQLException cutOff;
  private volatile String writeRefusal;
  private volatile Precaution precaution;
  private volatile boolean hasPrecaution;
  private volatile Precaution beforeOthers;
  private volatile boolean hasGivenArray;
  private volatile Runnable lateSqlHook = () -> {};

  // Their monitor is never held during a statement.
  private final List<OpenSavepoint> savepoints = new ArrayList<>();
  private final List<Consumer<Thread>> hooks = new ArrayList<>();

  /** Guards a connection whose transaction has begun, with autocommit off. */
  public Guard(BorrowedConnection connection) {
    this.connection = connection;
    this.prelude = new LockPrelude(this, connection);
    this.handle = ConnectionHandle.create(this, connection);
  }

  /** Returns the guard whose {@link #handle} this is. */
  public static Guard of(Connection handle) {
    return ((Handle) Proxy.getInvocationHandler(handle)).guard;
  }

  /**
   * Refuses writes with this message, or allows them again after null. The database cannot do that:
   * MySQL does not change the access mode of a transaction that has begun.
   */
  public void refuseWrites(String message) {
    writeRefusal = message;
  }

  /** Takes null for a call that always writes. */
  void checkAccess(String sql) throws SQLException {
    String refusal = writeRefusal;
    if (refusal != null && (sql == null || !Reads.onlyReads(sql, dialect()))) {
      throw new SQLException(refusal, READ_ONLY_TRANSACTION);
    }
  }

  /**
   * Notes statements that the SDK has sent before the application's: see {@link LockPrelude}.
   *
   * @param opening repeats them, and fails if their result differs
   */
  public void addOpening(Precaution opening) {
    prelude.addOpening(opening);
  }

  /** Sets how to roll the transaction back, and begin it anew: see {@link StaleReads}. */
  public void beginAgainWith(Precaution value) {
    restart = value;
  }

  /** Whether the application holds nothing that needs this transaction, apart from its work. */
  public boolean canBeginAgain(Statement next) throws SQLException {
    for (Statement open : statements) {
      // It may be streaming a result.
      if (open != next && !open.isClosed() && open.getFetchSize() != 0) {
        return false;
      }
    }
    return restart != null && !mayHaveFailed && !hasSavepoint();
  }

  public void beginAgain() throws SQLException {
    prelude = new LockPrelude(this, connection);
    try {
      restart.take();
    } catch (SQLException | RuntimeException e) {
      throw fail("the transaction could not begin with a new snapshot: " + e.getMessage(), e);
    }
  }

  /** Notes the start or the end of one of several methods: see {@link StaleReads}. */
  public void noteMethod(boolean isRunning) {
    if (staleReads == null) {
      staleReads = new StaleReads(this, connection);
    }
    staleReads.noteMethod(isRunning);
  }

  /** Returns the text to send in the place of the application's: see {@link StaleReads}. */
  String withLatestRows(String sql) throws SQLException {
    return staleReads == null ? sql : (String) callForSql(() -> staleReads.withLatestRows(sql));
  }

  /** Whether a statement has failed, or the application may have sent one unseen. */
  public boolean mayHaveFailed() {
    return mayHaveFailed;
  }

  /** Whether {@link #refuseWrites} would have allowed all since the first {@link #noteMethod}. */
  public boolean hasOnlyRead() {
    return staleReads != null && !mayHaveWritten;
  }

  /** The connection as the application sees it. */
  public Connection handle() {
    return handle;
  }

  /** Why the transaction must not commit, or null. */
  public SQLException failure() {
    return failure;
  }

  /** Whether a statement has met a deadlock or a serialization failure, even an ignored one. */
  public boolean hasConflict() {
    return hasConflict;
  }

  /** The first error with which the server has ended the connection, or null. */
  public SQLException cutOff() {
    return cutOff;
  }

  /** Whether a savepoint is open. */
  public boolean hasSavepoint() {
    synchronized (savepoints) {
      return !savepoints.isEmpty();
    }
  }

  /** Sets what precedes SQL that the guard cannot read: a procedure, or the driver's own API. */
  public void beforeUnseenSql(Precaution value) {
    precaution = value;
  }

  /** Whether that precaution was taken, and no savepoint has rolled it back. */
  public boolean hasPrecaution() {
    return hasPrecaution;
  }

  /** Whether the application can neither pass by nor roll back {@link #beforeOtherThanQueries}. */
  public boolean canPrecedeOthers() {
    return connection.isHidden() && !hasGivenArray && !hasSavepoint();
  }

  /** Sets what precedes, once, all but single queries, and every way to the driver's objects. */
  public void beforeOtherThanQueries(Precaution value) {
    beforeOthers = value;
  }

  private void allowOthers() throws SQLException {
    if (beforeOthers != null) {
      try {
        beforeOthers.take();
      } catch (SQLException e) {
        if (!FAILED_TRANSACTION.equals(e.getSQLState())) {
          throw e;
        }
        // The application's own call may still succeed. There is no savepoint to return to.
        fail("an earlier statement has failed", e);
      }
      beforeOthers = null;
    }
  }

  /** Runs the hook whenever a statement is refused because the transaction is sealed. */
  public void onLateSql(Runnable hook) {
    lateSqlHook = hook;
  }

  /**
   * Runs the hook if a savepoint that is open now is rolled back. Returns whether there is one.
   *
   * @param hook runs on the thread that rolls back, and gets the one that has made the savepoint
   */
  public boolean onRollback(Consumer<Thread> hook) {
    synchronized (savepoints) {
      return !savepoints.isEmpty() && hooks.add(hook);
    }
  }

  /** Stops the statement of another thread, if the transaction is not sealed yet. */
  public void cancel() {
    Statement statement = running;
    if (statement != null) {
      try {
        statement.cancel();
      } catch (SQLException | RuntimeException e) {
        // It then ends by the transaction's deadline.
      }
    }
  }

  /** Waits for the running statement, refuses all later ones, and returns {@link #failure}. */
  public SQLException seal() {
    turn.lock();
    try {
      isSealed = true;
      // MySQL takes no other statement while a result is being streamed.
      for (Statement statement : statements) {
        try {
          statement.close();
        } catch (SQLException e) {
          fail("a statement that was left open has failed", e);
        }
      }
      statements.clear();
      return failure;
    } finally {
      turn.unlock();
    }
  }

  boolean isSealed() {
    return isSealed;
  }

  Dialect dialect() {
    return connection.dialect();
  }

  void expose() throws SQLException {
    allowOthers();
    connection.expose();
    prelude.end();
    mayHaveFailed = true;
  }

  void takePrecaution() throws SQLException {
    if (precaution != null && !hasPrecaution) {
      precaution.take();
      hasPrecaution = true;
      onRollback(maker -> hasPrecaution = false);
    }
  }

  /** As {@link #call}, for a call that makes or sends a statement of the application. */
  Object callForSql(DriverCall call) throws SQLException {
    try {
      return call(call);
    } catch (SQLException e) {
      if (isSealed) {
        lateSqlHook.run();
      }
      throw e;
    }
  }

  /** Makes a call that sends no statement of the application, but may read a result. */
  Object call(DriverCall call) throws SQLException {
    turn.lock();
    try {
      if (isSealed) {
        throw new SQLException(
            "the transaction has ended: finish all work inside its block",
            INVALID_TRANSACTION_STATE);
      }
      Object result = call.run();
      if (result instanceof Statement statement) {
        statements.add(statement);
      } else if (result instanceof Array) {
        // Its result set leads to the driver's connection.
        hasGivenArray = true;
        allowOthers();
      }
      return result;
    } catch (SQLException e) {
      mayHaveFailed = true;
      noteConflict(e);
      if (cutOff == null && SqlErrors.isCutOff(e)) {
        cutOff = e;
        if (beforeOthers != null) {
          // A driver that fails over goes on in a new transaction, and no cursor would be missed.
          fail("the connection was lost: " + e.getMessage(), e);
        }
      }
      throw e;
    } finally {
      turn.unlock();
    }
  }

  /** Closes a statement or a result, unless that has been done at the end of the transaction. */
  void close(Object target, DriverCall close) throws SQLException {
    turn.lock();
    try {
      if (!isSealed) {
        statements.remove(target);
        call(close);
      }
    } finally {
      turn.unlock();
    }
  }

  /**
   * Sends a statement, unless that would end the transaction or write outside it.
   *
   * @param sql null for a call that writes without a text
   */
  Object execute(String sql, SqlEffect usual, Statement statement, DriverCall send)
      throws SQLException {
    return callForSql(
        () -> {
          SqlEffect effect =
              sql == null || failure != null
                  ? usual
                  : Backslashes.effectAtServer(sql, connection, usual);
          admit(effect);
          if (beforeOthers != null && (sql == null || !SqlEffect.isOneQuery(sql, dialect()))) {
            allowOthers();
          }
          if (staleReads != null) {
            staleReads.check(sql, statement);
            mayHaveWritten = mayHaveWritten || sql == null || !Reads.onlyReads(sql, dialect());
          }
          if (effect.kind() == SqlEffect.Kind.OPAQUE) {
            takePrecaution();
          }
          Object result;
          try {
            running = statement;
            result = prelude.send(sql, send);
          } catch (SQLException e) {
            running = null;
            noteConflict(e);
            if (effect.kind() == SqlEffect.Kind.ROLLBACK_TO) {
              // The application wants that work undone, and may ignore this error.
              fail("a rollback to a savepoint has failed", e);
            } else if (failure == null && !isInTransaction()) {
              fail("the database has rolled back", e);
            }
            throw e;
          } finally {
            running = null;
          }
          // The probe would end a result that is being streamed. The prepare finds such a case.
          boolean hasRows = result instanceof ResultSet || Boolean.TRUE.equals(result);
          if (effect.kind() == SqlEffect.Kind.OPAQUE && !hasRows && !isInTransaction()) {
            throw fail("a statement has ended the transaction by itself", null);
          }
          noteSavepoint(effect);
          return result;
        });
  }

  /** Makes the transaction fail, because the application has tried to end it. It always throws. */
  Object forbid(String action) throws SQLException {
    return execute(null, SqlEffect.forbidden(action), null, null);
  }

  private void admit(SqlEffect effect) throws SQLException {
    if (failure != null) {
      throw new SQLException(
          "the transaction can only abort: " + failure.getMessage(),
          INVALID_TRANSACTION_STATE,
          failure);
    }
    SqlEffect.Kind kind = effect.kind();
    if (kind == SqlEffect.Kind.FORBIDDEN) {
      throw fail(
          effect.name()
              + " is not allowed here, because Handfast ends this transaction: return to commit, or"
              + " throw to abort",
          null);
    }
    // It could be one of the SDK's own.
    if ((kind == SqlEffect.Kind.RELEASE || kind == SqlEffect.Kind.ROLLBACK_TO)
        && find(effect.name()) < 0) {
      throw fail("the transaction has no savepoint `" + effect.name() + "`", null);
    }
  }

  public SQLException fail(String why, Exception cause) {
    SQLException error = new SQLException(why, INVALID_TRANSACTION_STATE, cause);
    failure = Objects.requireNonNullElse(failure, error);
    return error;
  }

  private void noteConflict(SQLException error) {
    if (SqlErrors.isConflict(error)) {
      hasConflict = true;
      // The rest of a batch may have begun another transaction, so a probe would not tell.
      if (dialect() == Dialect.MYSQL) {
        fail("the database has rolled back", error);
      }
    }
  }

  /** In PostgreSQL, a failed transaction stays open, and refuses all later statements itself. */
  private boolean isInTransaction() {
    if (dialect() == Dialect.POSTGRES) {
      return true;
    }
    try {
      // It changes nothing, and is refused exactly inside a transaction.
      connection.send(List.of("SET TRANSACTION READ WRITE"));
      return false;
    } catch (SQLException e) {
      return e.getErrorCode() == MYSQL_IN_TRANSACTION;
    }
  }

  /** The index of the newest savepoint of this name, or -1. */
  private int find(String name) {
    int at = savepoints.size() - 1;
    while (at >= 0 && !savepoints.get(at).name().equals(name)) {
      at--;
    }
    return at;
  }

  private void noteSavepoint(SqlEffect done) {
    if (done.kind().compareTo(SqlEffect.Kind.SAVEPOINT) < 0) {
      return;
    }
    List<Runnable> due = new ArrayList<>();
    synchronized (savepoints) {
      switch (done.kind()) {
        case SAVEPOINT ->
            savepoints.add(new OpenSavepoint(done.name(), hooks.size(), Thread.currentThread()));
        case RELEASE -> savepoints.subList(find(done.name()), savepoints.size()).clear();
        case ROLLBACK_TO -> {
          int at = find(done.name());
          savepoints.subList(at + 1, savepoints.size()).clear();
          OpenSavepoint target = savepoints.get(at);
          List<Consumer<Thread>> undone = hooks.subList(target.earlierHooks(), hooks.size());
          undone.forEach(hook -> due.add(() -> hook.accept(target.maker())));
          undone.clear();
        }
        default -> {}
      }
    }
    // A hook may send a statement, or add a hook.
    due.forEach(Runnable::run);
  }
}
