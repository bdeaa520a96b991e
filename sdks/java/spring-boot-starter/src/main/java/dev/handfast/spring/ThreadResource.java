package dev.handfast.spring;

import javax.sql.DataSource;
import org.springframework.transaction.support.TransactionSynchronization;

/** Something that Spring finds on the thread during a transaction, such as an EntityManager. */
interface ThreadResource {
  default void bind() {}

  default void unbind() {}

  /** Whether a library's private transaction manager has taken it off the thread. */
  default boolean isSuspendedFor(DataSource source) {
    return false;
  }

  /** Returns what Spring must suspend with the transaction, or null. */
  default TransactionSynchronization synchronization() {
    return null;
  }

  /** Is called when an outermost method of a block or a handler begins or ends. */
  default void noteMethod(boolean isRunning) {}

  /** Is called when a method has begun a transaction, where Spring's own managers connect. */
  default void noteKey() {}

  /** Checks a new method's tenant if a library such as MyBatis has kept the connection. */
  default void checkLentConnection() {}

  /** Is called before JdbcTemplate or the like gets the transaction's connection. */
  default void beforeJdbc(DataSource source) {}

  /** Gives its connection back after the last flush, while that still takes statements. */
  default void releaseConnection() {}

  /** Sends pending changes to the database. */
  default void flush() {}

  /** Is called at the start of the commit, before Hibernate's own callbacks flush. */
  default void beforeCommit() {}

  /** Repeats the work before the commit if another unit's listener has used this one since. */
  default boolean flushAgainIfUsed() {
    return false;
  }

  /** Keeps a later flush from storing what listeners have changed after their entity was sent. */
  default void forgetChanges() {}

  /** Commits a transaction of its own, after the one that it is bound to has committed. */
  default void commitAlone() {}

  /** Returns the exception of Spring's manager for a failed flush that it cannot translate. */
  default RuntimeException wrap(RuntimeException failure) {
    return null;
  }

  /** Stops or allows again all flushes but those that the application asks for. */
  default void holdChanges(boolean holds) {}

  /** Whether a flush would send something. */
  default boolean hasChanges() {
    return false;
  }

  /** Whether it is in the middle of work, such as a flush, that a flush would break. */
  default boolean isBusy() {
    return false;
  }

  /** Returns a number that grows with each statement that it sends. */
  default long statementCount() {
    return 0;
  }

  /** Returns Spring's exception for a failure of this resource, or null. */
  default RuntimeException translate(RuntimeException failure) {
    return null;
  }

  /** Is called once, after the last callback of the transaction. */
  void release();

  /** Makes the resource for each new transaction, and binds it. */
  interface Factory {
    ThreadResource open(ManagedTransaction transaction);
  }
}
