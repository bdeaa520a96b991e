package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Dialect;
import dev.handfast.internal.jdbc.Guard;
import dev.handfast.internal.jdbc.SqlErrors;
import java.io.IOException;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayDeque;
import java.util.Collection;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.NullUnmarked;
import org.jspecify.annotations.Nullable;

/**
 * An open transaction, as its block sees it. It is safe for concurrent use.
 *
 * <p>If one of its methods fails, the transaction aborts, even if the block catches the exception.
 * After the block, they throw {@link IllegalStateException}.
 */
@NullMarked
public sealed class Transaction permits OpenTransaction, JoinedTransaction {
  /** A branch that was added in a savepoint. The node cannot take one back, so it waits here. */
  private record HeldBranch(Branch branch, Map<String, Object> body, AtomicBoolean isDropped) {}

  private interface Operation<T, E extends Exception> {
    T run() throws E;
  }

  private final Member member;
  private final List<Guard> guards = new CopyOnWriteArrayList<>();
  private final AtomicReference<Throwable> failure = new AtomicReference<>();

  // Each call of the block holds the read lock, so the write lock waits for all of them.
  private final ReentrantReadWriteLock calls = new ReentrantReadWriteLock();
  volatile boolean isOver;

  private final ReentrantLock sessionsLock = new ReentrantLock();
  private final Map<String, Session> sessions = new LinkedHashMap<>();

  // It keeps the order of held branches, on which `after` and `order_key` depend.
  private final ReentrantLock heldLock = new ReentrantLock();
  private final Deque<HeldBranch> held = new ArrayDeque<>();

  private final AtomicInteger starts = new AtomicInteger();
  private final AtomicInteger serviceCalls = new AtomicInteger();
  private final List<JoinCall> joinCalls = new CopyOnWriteArrayList<>();
  private final CopyOnWriteArrayList<String> reported = new CopyOnWriteArrayList<>();

  /** The status of the last call to a service that has responded with an error, or 0. */
  volatile int errorStatus;

  Transaction(Member member) {
    this.member = member;
    ThreadTransactions.noteBegin(this);
  }

  /** The name of the transaction. */
  public final String gid() {
    return member.gid();
  }

  /**
   * Makes a database a branch of the transaction, under the name of the node's resource. Joining it
   * again returns the same connection.
   *
   * <p>Each statement on the connection belongs to the transaction, or fails. Closing it does
   * nothing. Committing it, rolling it back or turning autocommit on fails, and aborts the
   * transaction. A connection that you take from the pool yourself commits alone, as always.
   */
  public final Connection join(String resource, DataSource pool) throws SQLException {
    return join(resource, resource, pool);
  }

  /** Joins with another name for the branch, and so with another connection. */
  public final Connection join(String name, String resource, DataSource pool) throws SQLException {
    return join(name, resource, pool, Connection.TRANSACTION_NONE);
  }

  /**
   * Joins with an isolation level.
   *
   * @param isolation a constant of {@link Connection}; {@code TRANSACTION_NONE} keeps the pool's
   */
  public final Connection join(String name, String resource, DataSource pool, int isolation)
      throws SQLException {
    return track(
        () -> {
          sessionsLock.lock();
          try {
            Session session = sessions.get(name);
            if (session == null) {
              Objects.requireNonNull(pool, "the DataSource is null");
              session = begin(name, resource, pool, isolation);
              register(session);
            } else if (session.pool != pool || !session.resource.equals(resource)) {
              throw new IllegalArgumentException(
                  "`"
                      + name
                      + "` has joined with another DataSource or resource: give this branch another"
                      + " name");
            } else if (isolation != Connection.TRANSACTION_NONE) {
              session.guard.handle().setTransactionIsolation(isolation);
            }
            return session.guard.handle();
          } finally {
            sessionsLock.unlock();
          }
        });
  }

  private Session begin(String name, String resource, DataSource pool, int isolation)
      throws SQLException {
    if (member.hasLeaseFor(name, resource)) {
      // First, so that no other call of the block waits for the pool.
      BorrowedConnection connection = BorrowedConnection.take(pool);
      try {
        Session leased =
            member.beginLeased(
                name, resource, sql -> new Session(name, resource, connection, isolation, sql));
        if (leased != null) {
          return leased;
        }
        connection.release();
      } catch (SQLException e) {
        // The lease may be older than the database's start. Any other fault comes again.
      }
    }
    SessionStatements statements = member.addSession(name, resource);
    Session session =
        new Session(name, resource, BorrowedConnection.take(pool), isolation, statements);
    member.noteUnleasedBegin(resource);
    return session;
  }

  private void register(Session session) {
    sessionsLock.lock();
    try {
      sessions.put(session.name, session);
    } finally {
      sessionsLock.unlock();
    }
    session.guard.onLateSql(this::noteLateWork);
    guards.add(session.guard);
  }

  /** See {@code Internals.adopt}. */
  final Connection adopt(String resource, BorrowedConnection connection, Guard guard)
      throws SQLException {
    return track(
        () -> {
          boolean mayHaveWork = connection.dialect() == Dialect.POSTGRES;
          Session session = null;
          try {
            session = adoptLeased(resource, connection, guard, mayHaveWork);
          } catch (SQLException e) {
            if (!mayHaveWork) {
              connection.destroy();
              return join(resource, resource, connection.pool(), connection.isolation());
            }
            Session.undoBegin(connection, e);
          }
          if (session == null) {
            SessionStatements statements = member.addSession(resource, resource);
            session = new Session(resource, resource, connection, guard, statements);
            register(session);
            session.sendLateBegin();
            // A new lease would fail for the application's role too.
            if (!session.beginsWithoutRole()) {
              member.noteUnleasedBegin(resource);
            }
          }
          beginAgainAfterRollback(session);
          guard.addOpening(session::sendBeginFirst);
          return guard.handle();
        });
  }

  private Session adoptLeased(
      String resource, BorrowedConnection connection, Guard guard, boolean mayHaveWork)
      throws SQLException {
    Member.Begin begin =
        statements -> {
          Session session = new Session(resource, resource, connection, guard, statements);
          if (mayHaveWork) {
            session.sendUndoableBegin();
          } else {
            session.sendBegin();
          }
          return session;
        };
    Session leased = member.beginLeased(resource, resource, begin);
    if (leased != null) {
      register(leased);
    }
    return leased;
  }

  /** The rollback of an open savepoint takes the branch's mark away, so that is written again. */
  private void beginAgainAfterRollback(Session session) {
    session.guard.onRollback(
        maker -> {
          try {
            if (!session.isBeginFirst()) {
              session.sendBegin();
              beginAgainAfterRollback(session);
            }
          } catch (SQLException e) {
            fail(e);
          }
        });
  }

  /**
   * Does a step now, which an abort undoes, and returns its output. For {@link Branch#waiting}, it
   * waits now, and returns the signal's data.
   */
  @NullUnmarked
  public final <T> T step(Branch step, Class<T> output) {
    return track(
        () -> {
          if (!step.runsAtOnce()) {
            throw new IllegalArgumentException(
                "`" + step.name() + "` is no step or wait: use `add`");
          }
          return member.client().codec().read(send(step), output);
        });
  }

  /** Adds a message that is sent after the commit, and repeated until it arrives. */
  public final void deliver(String name, String resource, Message message) {
    track(() -> send(Branch.delivery(name, resource).message(message)));
  }

  /** Starts a run if and only if the transaction commits. See {@link Branch#start}. */
  public final void startSaga(SagaRun run) {
    addStart(codec -> run);
  }

  final void addStart(Function<JsonCodec, SagaRun> run) {
    String name = "start-" + starts.incrementAndGet();
    track(() -> send(Branch.start(name, run.apply(member.client().codec()))));
  }

  /**
   * Adds any branch. A step or a wait runs now. Any other runs after the block, and is dropped if a
   * savepoint of this thread around it is rolled back. That of another thread aborts instead. A
   * delivery for an abort is never dropped.
   */
  public final void add(Branch branch) {
    track(() -> send(branch));
  }

  /**
   * Begins a request to a service that joins the transaction.
   *
   * @param method the HTTP method, so that the service can refuse a GET that a redirect has made of
   *     it
   */
  public final JoinCall call(String method) {
    return beginCall(Objects.requireNonNull(method, "method"));
  }

  /** Use {@link #call(String)}: this is safe only if the HTTP client follows no redirects. */
  public final JoinCall call() {
    return beginCall(null);
  }

  private JoinCall beginCall(@Nullable String method) {
    return track(
        () -> {
          JoinCall call =
              new JoinCall(
                  this, member.ticket(serviceCalls.incrementAndGet()), method, member.trace());
          forbidRollback();
          joinCalls.add(call);
          return call;
        });
  }

  /**
   * Sends a request to a service that joins the transaction. It gets the ticket, which is a secret,
   * so the client must not follow redirects. If there is no response, or a successful one from a
   * handler that has not joined, this fails. Any other response without {@code Handfast-Joined} is
   * returned, and the transaction aborts.
   */
  public final <T> HttpResponse<T> send(
      HttpClient http, HttpRequest request, HttpResponse.BodyHandler<T> body)
      throws IOException, InterruptedException {
    JoinCall call = call(request.method());
    try {
      if (http.followRedirects() != HttpClient.Redirect.NEVER) {
        throw new IllegalArgumentException("the HttpClient must not follow redirects");
      }
      HttpRequest.Builder ticketed = HttpRequest.newBuilder(request, (name, value) -> true);
      call.headers().forEach(ticketed::setHeader);
      HttpResponse<T> response = http.send(ticketed.build(), body);
      call.responded(response.statusCode(), response.headers().allValues(JoinCall.JOINED_HEADER));
      return response;
    } catch (IOException | InterruptedException | RuntimeException e) {
      call.failed(e);
      throw e;
    }
  }

  /** Why the transaction can only abort, if that is known already. */
  public final Optional<Throwable> failure() {
    return Stream.concat(Stream.of(failure.get()), guards.stream().map(Guard::failure))
        .filter(Objects::nonNull)
        .findFirst();
  }

  /** Runs a call of the block, and remembers its failure. */
  private <T, E extends Exception> T track(Operation<T, E> operation) throws E {
    calls.readLock().lock();
    try {
      if (isOver) {
        noteLateWork();
        throw new IllegalStateException(
            "transaction " + gid() + " has ended: finish all work inside its block");
      }
      try {
        return operation.run();
      } catch (Throwable e) {
        fail(e);
        throw e;
      }
    } finally {
      calls.readLock().unlock();
    }
  }

  final void fail(Throwable cause) {
    failure.compareAndSet(null, cause);
  }

  /** Is called before work is refused because the block has ended. */
  void noteLateWork() {}

  final void endCall(List<String> branches, Runnable judgement) {
    track(
        () -> {
          reported.addAllAbsent(branches);
          judgement.run();
          return null;
        });
  }

  private String send(Branch branch) {
    Map<String, Object> body = member.client().encode(branch);
    if (branch.isStep()) {
      forbidRollback();
    }
    heldLock.lock();
    try {
      AtomicBoolean isDropped = new AtomicBoolean();
      // A delivery for an abort cannot wait, because the node takes no branch after the abort.
      boolean canWait = !branch.runsAtOnce() && !branch.isForAbort();
      if (canWait && onRollback(dropping(branch, isDropped))) {
        held.add(new HeldBranch(branch, body, isDropped));
        return "null";
      } else if (guards.stream().noneMatch(Guard::hasSavepoint)) {
        sendHeld();
      }
    } finally {
      heldLock.unlock();
    }
    return member.add(branch, body);
  }

  /** Nothing tells whether another thread works for the savepoint's code, or only beside it. */
  private Consumer<Thread> dropping(Branch branch, AtomicBoolean isDropped) {
    Thread adder = Thread.currentThread();
    return maker -> {
      isDropped.set(true);
      if (maker != adder || Thread.currentThread() != adder) {
        fail(
            new IllegalStateException(
                "`"
                    + branch.name()
                    + "` was added during a savepoint of another thread, which was rolled back:"
                    + " add it on the savepoint's thread, or before or after the savepoint"));
      }
    };
  }

  private void sendHeld() {
    for (HeldBranch first = held.poll(); first != null; first = held.poll()) {
      if (!first.isDropped().get()) {
        member.add(first.branch(), first.body());
      }
    }
  }

  /** Runs the hook if a savepoint that is open now is rolled back, on any connection. */
  private boolean onRollback(Consumer<Thread> hook) {
    boolean hasSavepoint = false;
    for (Guard guard : guards) {
      hasSavepoint |= guard.onRollback(hook);
    }
    return hasSavepoint;
  }

  private void forbidRollback() {
    onRollback(
        maker ->
            fail(
                new IllegalStateException(
                    "a step or a call to another service ran in a savepoint that was rolled back:"
                        + " only an abort undoes it, so run it before or after the savepoint")));
  }

  /** Adds the guard of a local transaction, whose savepoints hold deliveries back too. */
  final void watch(Guard guard) {
    guards.add(guard);
  }

  /** Waits for running calls and statements, and refuses later ones. */
  final void seal() {
    calls.writeLock().lock();
    isOver = true;
    calls.writeLock().unlock();
    guards.forEach(Guard::seal);
  }

  /** Completes what the block has left, or throws the reason why it must not commit. */
  final void finish() throws Exception {
    seal();
    Throwable cause = failure().orElse(null);
    Optional<IllegalStateException> obstacle = callObstacle();
    if (cause != null) {
      throw cause instanceof Exception exception ? exception : new ExecutionException(cause);
    } else if (obstacle.isPresent()) {
      throw obstacle.get();
    } else if (Interrupts.isSet()) {
      throw Opener.interrupted();
    }
    sendHeld();
  }

  /** Finishes, and returns all sessions in their order. They must include the named ones. */
  final List<Session> finishSessions(Collection<String> named) throws Exception {
    finish();
    for (String name : named) {
      if (!sessions.containsKey(name)) {
        throw new IllegalStateException(
            "the request's sessions have `" + name + "`, but the block has not joined it");
      }
    }
    return List.copyOf(sessions.values());
  }

  /** Rolls back what is not prepared. Returns whether the same work may succeed in another try. */
  final boolean rollBack(Throwable cause) {
    guards.forEach(Guard::cancel);
    seal();
    sessions.values().forEach(Session::rollBack);
    return guards.stream().anyMatch(Guard::hasConflict) || SqlErrors.isConflict(cause);
  }

  /** The branches that called services have reported. */
  final List<String> reported() {
    return List.copyOf(reported);
  }

  /** Whether a called service has added a branch, or has not said that it has none. */
  final boolean mayHaveCalledBranches() {
    return !reported.isEmpty() || callObstacle().isPresent();
  }

  private Optional<IllegalStateException> callObstacle() {
    return joinCalls.stream().map(JoinCall::obstacle).filter(Objects::nonNull).findFirst();
  }
}
