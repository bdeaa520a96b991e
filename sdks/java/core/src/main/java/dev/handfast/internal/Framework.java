package dev.handfast.internal;

/** The transactions that a framework, such as Spring, keeps on each thread. */
public interface Framework {
  /**
   * Whether the thread has an open transaction that the application has begun, and may write in.
   */
  boolean isInTransaction();

  /** The expression through which a saga starts with the commit of that transaction. */
  String starter();

  /** Takes the thread's transactions away. The result gives them back. */
  Runnable suspend();
}
