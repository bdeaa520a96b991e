package dev.handfast.spring;

import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.TransactionException;

/**
 * The commit was requested, and it is not known whether it has happened. Do not run the work again,
 * and do not report a failure: ask the client's {@code await} for the outcome of {@link #gid()}.
 *
 * <p>Neither the callbacks for a commit nor those for a rollback have run.
 */
@NullMarked
public final class UnknownTransactionOutcomeException extends TransactionException {
  private static final long serialVersionUID = 1L;

  private final String gid;

  UnknownTransactionOutcomeException(String gid, Throwable cause) {
    super("The transaction may have committed or not: " + cause.getMessage(), cause);
    this.gid = gid;
  }

  /** Returns the transaction's name at the node, or null if it was local to one database. */
  public @Nullable String gid() {
    return gid;
  }
}
