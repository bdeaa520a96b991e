package dev.handfast.service;

/**
 * Gives the text that the node gets for a function's exception. Use it if exceptions may quote
 * personal data. The process's own log still has the exception.
 */
@FunctionalInterface
public interface ErrorDescriber {
  /** If it throws or returns null, the node gets only the exception's class. */
  String describe(Throwable thrown) throws Exception;
}
