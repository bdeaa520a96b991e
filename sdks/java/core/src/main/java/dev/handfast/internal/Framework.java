package dev.handfast.internal;

import java.sql.Connection;

/** The transactions that a framework, such as Spring, keeps on each thread. */
public interface Framework {
  /**
   * Whether the thread has an open transaction that the application has begun, and may write in.
   */
  boolean isInTransaction();

  /** The expression through which a saga starts with the commit of that transaction. */
  String starter();

  /** Throws if the framework has ended the connection's transaction, and left autocommit off. */
  default void checkNotEnded(Connection connection) {}

  /** Takes the thread's transactions away. The result gives them back. */
  Runnable suspend();
}
