package dev.handfast;

import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.locks.ReentrantLock;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/**
 * A transaction that you end yourself, from any thread. Only the first {@link #commit} or {@link
 * #abort} has an effect, and later ones repeat its result.
 */
@NullMarked
public final class OpenTransaction extends Transaction implements AutoCloseable {
  private final Opener opener;
  private final ReentrantLock ending = new ReentrantLock();
  private Result result;
  private AbortedException aborted;
  private UnknownOutcomeException unknown;

  OpenTransaction(Opener opener) {
    super(opener);
    this.opener = opener;
  }

  /**
   * Prepares the sessions, commits, and gives their connections back.
   *
   * @throws AbortedException if nothing of the transaction happens
   * @throws UnknownOutcomeException if that is not known yet
   */
  public Result commit() {
    ending.lock();
    try {
      if (!hasEnded()) {
        prepareAndCommit();
      }
      if (result == null) {
        throw aborted == null ? unknown : aborted;
      }
      return result;
    } finally {
      ending.unlock();
    }
  }

  private void prepareAndCommit() {
    List<Session> sessions;
    try {
      sessions = finishSessions(opener.request().sessionNames());
      opener.prepare(sessions);
    } catch (Exception e) {
      throw abort(e);
    } catch (Error e) {
      abort(e);
      throw e;
    }
    try {
      result = opener.commit(sessions, reported());
    } catch (SQLException refused) {
      throw abort(refused);
    } catch (AbortedException e) {
      aborted = e;
    } catch (UnknownOutcomeException e) {
      unknown = e;
    } catch (RuntimeException | Error e) {
      // The request may have been sent, so no later abort may claim to be certain.
      unknown = new UnknownOutcomeException(gid(), e.toString());
    } finally {
      sessions.forEach(Session::giveUp);
    }
  }

  /** See {@code Internals.openAtNode}. */
  void openAtNode() {
    opener.openLeased();
  }

  /**
   * Rolls the sessions back, and aborts. That is certain even if the node does not respond.
   *
   * @param cause the reason, or null
   * @return the exception that describes the abort
   * @throws UnknownOutcomeException if an earlier commit has an unknown outcome
   * @throws IllegalStateException if the transaction has committed
   */
  public AbortedException abort(@Nullable Throwable cause) {
    ending.lock();
    try {
      if (!hasEnded()) {
        aborted = opener.abort(cause, rollBack(cause), reported());
      } else if (aborted == null) {
        throw result == null ? unknown : new IllegalStateException(result.toString());
      }
      return aborted;
    } catch (UnknownOutcomeException e) {
      unknown = e;
      throw e;
    } finally {
      ending.unlock();
    }
  }

  /** Aborts, unless the transaction has ended. */
  @Override
  public void close() {
    ending.lock();
    try {
      if (!hasEnded()) {
        abort(null);
      }
    } finally {
      ending.unlock();
    }
  }

  /** Aborts after the exception of a block, or repeats the result if its runner has ended it. */
  Result endAfter(Exception cause) {
    ending.lock();
    try {
      if (!hasEnded()) {
        abort(cause);
      }
      return commit();
    } finally {
      ending.unlock();
    }
  }

  private boolean hasEnded() {
    return result != null || aborted != null || unknown != null;
  }
}
