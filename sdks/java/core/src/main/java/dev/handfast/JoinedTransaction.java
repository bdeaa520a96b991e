package dev.handfast;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/**
 * The part of a called service in its caller's transaction. It takes sessions, deliveries and
 * further calls. Call {@link #endWithHeaders} before any byte of the response is sent. Later work,
 * as in a streamed body, throws, and aborts the transaction unless that has committed.
 */
@NullMarked
public final class JoinedTransaction extends Transaction implements AutoCloseable {
  private final Callee callee;
  private final ReentrantLock ending = new ReentrantLock();
  private final AtomicBoolean isAborted = new AtomicBoolean();
  private boolean hasEnded;
  // The value of the header, once this part is prepared.
  private String prepared;

  JoinedTransaction(Callee callee) {
    super(callee);
    this.callee = callee;
  }

  /**
   * Prepares the sessions, and gives their connections back. The caller decides later.
   *
   * @return the value for the response's header {@code Handfast-Joined}
   * @throws CallRefusedException if the node has refused the call
   * @throws AbortedException after any other failure. Respond with an error, and without the
   *     header.
   */
  public String prepare() {
    ending.lock();
    try {
      if (hasEnded) {
        throw new IllegalStateException("this part of transaction " + gid() + " has ended");
      }
      try {
        for (Session session : finishSessions(List.of())) {
          session.prepare(false);
        }
      } catch (Exception e) {
        abort(e);
        throw refusal().isPresent() ? callee.refusal() : AbortedException.unconfirmed(gid(), e);
      }
      hasEnded = true;
      String names =
          Stream.concat(callee.added().stream(), reported().stream())
              .collect(Collectors.joining(", "));
      prepared = names.isEmpty() ? JoinCall.NO_BRANCHES : names;
      return prepared;
    } finally {
      ending.unlock();
    }
  }

  /**
   * Ends this part for a response with this status: below 400 as {@link #prepare} does, and
   * otherwise as {@link #abort}. After a 4xx of a handler that has added no branch, the caller may
   * go on and commit.
   *
   * @return the value for {@code Handfast-Joined}, if the response must have that header
   */
  public Optional<String> end(int status) {
    ending.lock();
    try {
      if (status < 400) {
        String names = prepared == null ? prepare() : prepared;
        // A redirect often comes from the framework, before any handler has run.
        boolean isBareRedirect = status >= 300 && names.equals(JoinCall.NO_BRANCHES);
        return isBareRedirect ? Optional.empty() : Optional.of(names);
      }
      abort(null);
      boolean isOwnRefusal =
          status < 500
              && callee.added().isEmpty()
              && !mayHaveCalledBranches()
              && failure().isEmpty();
      return isOwnRefusal ? Optional.of(JoinCall.NO_BRANCHES) : Optional.empty();
    } finally {
      ending.unlock();
    }
  }

  /**
   * Ends this part as {@link #end} does. Without branches the headers also name the call, so that
   * the caller cannot count two of its responses for a call that was lost.
   *
   * @return all headers that the response must have
   */
  public Map<String, String> endWithHeaders(int status) {
    String names = end(status).orElse(null);
    if (names == null) {
      return Map.of();
    }
    return names.equals(JoinCall.NO_BRANCHES)
        ? Map.of(JoinCall.JOINED_HEADER, names, JoinCall.JOINED_CALL_HEADER, callee.call())
        : Map.of(JoinCall.JOINED_HEADER, names);
  }

  /** The response may have told the caller already that all work is prepared. */
  @Override
  void noteLateWork() {
    if (isAborted.compareAndSet(false, true)) {
      callee.abort(true, false);
    }
  }

  /**
   * Rolls the sessions back, and aborts the transaction if this service may have added a branch. It
   * does nothing after {@link #prepare}.
   *
   * @param cause the reason, or null. After a deadlock, the caller may try again.
   */
  public void abort(@Nullable Throwable cause) {
    ending.lock();
    try {
      if (!hasEnded) {
        hasEnded = true;
        isAborted.set(true);
        boolean hasConflict = rollBack(cause);
        // A call that has not joined is no reason: its service may have refused a duplicate.
        callee.abort(!reported().isEmpty(), hasConflict);
      }
    } finally {
      ending.unlock();
    }
  }

  /** The node's refusal of the call. It is the response, whatever the handler has made of it. */
  public Optional<CallRefusedException> refusal() {
    return Optional.ofNullable(callee.refusal());
  }

  /** Aborts, unless this part is prepared. */
  @Override
  public void close() {
    abort(null);
  }
}
