package dev.handfast;

import java.sql.SQLException;

/**
 * The database has refused a statement on the outbox table: roll the transaction back. It is
 * unchecked, because frameworks such as Spring commit after a checked exception.
 */
public final class OutboxTableException extends HandfastException {
  private static final long serialVersionUID = 1;

  /** For the SDK. */
  public OutboxTableException(String message, SQLException cause) {
    super(message, cause);
  }

  /** The driver's exception. */
  @Override
  public synchronized SQLException getCause() {
    return (SQLException) super.getCause();
  }
}
