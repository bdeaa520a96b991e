package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.barrier.Barrier;
import dev.handfast.internal.barrier.LocalTransaction;
import dev.handfast.service.Database;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Objects;

/**
 * Runs work in a local transaction, and has the node send messages if and only if that commits. It
 * needs no prepared transactions, and is safe for concurrent use.
 */
public final class Outbox {
  private final Handfast client;
  private final Database database;
  private final String askResource;
  private final Call askCall;

  /** Changes the database, and adds deliveries to the transaction. */
  @FunctionalInterface
  public interface Work {
    void run(Connection connection, Transaction tx) throws Exception;
  }

  /**
   * If this process dies, the node makes this call to this resource at the transaction's deadline.
   * Serve {@link dev.handfast.service.Service#ask} there, on the same database.
   */
  public Outbox(Handfast client, Database database, String askResource, Call askCall) {
    this.client = Objects.requireNonNull(client, "client");
    this.database = Objects.requireNonNull(database, "database");
    this.askResource = Objects.requireNonNull(askResource, "askResource");
    this.askCall = Objects.requireNonNull(askCall, "askCall");
  }

  /**
   * Commits if the work returns. Exceptions and used gids are as for {@link Handfast#transaction}.
   *
   * @param request may have deliveries, which saves a request for each
   */
  public Result run(Request request, Work work) {
    if (!request.sessionNames().isEmpty()) {
      throw new IllegalArgumentException("an outbox has no sessions");
    }
    Opener opener = new Opener(client, request.ask(askResource, askCall));
    Result earlier = opener.open();
    return earlier != null ? earlier : new Run(opener).complete(work);
  }

  /** One two-phase message, and how far its local transaction has come. */
  private final class Run {
    private final Opener opener;
    private final Transaction tx;
    private boolean isMarked;
    private boolean hasWorked;

    Run(Opener opener) {
      this.opener = opener;
      this.tx = new Transaction(opener);
    }

    Result complete(Work work) {
      try {
        runLocally(work);
      } catch (Exception e) {
        if (e instanceof InterruptedException) {
          Thread.currentThread().interrupt();
        }
        abortUnlessCommitted(e);
      } catch (Error e) {
        try {
          abortUnlessCommitted(e);
        } catch (RuntimeException outcome) {
          // An error passes unchanged, and the node asks if it has not heard the outcome.
        }
        throw e;
      }
      // The local commit is the decision. If the node misses this request, it asks at the deadline.
      Outcome seen = opener.commitOutbox();
      if (seen.isAborted()) {
        throw unknown("the database has committed, but the node has aborted");
      }
      return new Result(opener.gid(), !hasWorked, seen.view(), client.codec());
    }

    private void runLocally(Work work) throws Exception {
      try (LocalTransaction local = LocalTransaction.begin(database.dataSource())) {
        // First, so that the mark ends with the work, whatever ends the transaction.
        mark(local);
        local.guard().addOpening(() -> mark(local));
        tx.watch(local.guard());
        local.commitAfter(
            connection -> {
              work.run(connection, tx);
              return null;
            },
            nothing -> {
              tx.finish();
              local.checkNotFailed();
              hasWorked = true;
            });
      }
    }

    private void mark(LocalTransaction local) throws SQLException {
      isMarked = Barrier.mark(local, opener.gid());
      if (!isMarked) {
        throw new SQLException("the local transaction comes after the node has asked for it");
      }
    }

    private void abortUnlessCommitted(Throwable failure) {
      boolean hasConflict = tx.rollBack(failure);
      Throwable cause = failure;
      if (hasWorked && failure instanceof UnknownOutcomeException lost) {
        cause = new SQLException(lost.why);
      }
      // The response to COMMIT may be lost. The database knows, and bars a mark that is missing.
      if (!Interrupts.deferred(() -> hasCommitted(failure))) {
        throw opener.abort(cause, hasConflict, tx.reported());
      } else if (isMarked && !hasWorked) {
        throw unknown("a statement committed the local transaction before it failed: " + failure);
      }
    }

    private boolean hasCommitted(Throwable failure) {
      try {
        return Barrier.hasCommitted(database.dataSource(), opener.gid());
      } catch (SQLException | RuntimeException e) {
        throw unknown("the node will ask the database, after " + failure);
      }
    }

    private UnknownOutcomeException unknown(String why) {
      return new UnknownOutcomeException(opener.gid(), why);
    }
  }
}
