package dev.handfast.spring;

import dev.handfast.Handfast;
import dev.handfast.OpenTransaction;
import dev.handfast.Request;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.UnreachableException;
import dev.handfast.internal.Internals;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import java.time.Duration;
import java.util.function.Supplier;
import org.springframework.transaction.CannotCreateTransactionException;

/** Opens transactions at the node, and remembers whether the node was away the last time. */
final class NodeLink {
  private final Supplier<Handfast> client;
  private volatile boolean wasAway;

  NodeLink(Supplier<Handfast> client) {
    this.client = client;
  }

  /** Asks each address once. */
  static Response probe(Handfast client) {
    var request = NodeRequest.of("GET", "/healthz", null).timeout(Duration.ZERO);
    return Internals.get().transport(client).send(request);
  }

  /** Each resource that is named here saves a request. A null time is the default. */
  OpenTransaction open(Duration timeLeft, String... resources) {
    Request request = Request.create();
    request = resources.length == 0 ? request : request.sessions(resources);
    request = timeLeft == null ? request : request.deadline(timeLeft);
    try {
      OpenTransaction opened = client.get().open(request);
      wasAway = false;
      return opened;
    } catch (RuntimeException e) {
      throw notOpened(e);
    }
  }

  /** Makes sure that the node has a transaction, which may have begun under a lease. */
  void openAtNode(OpenTransaction transaction) {
    try {
      Internals.get().openAtNode(transaction);
    } catch (RuntimeException e) {
      throw notOpened(e);
    }
  }

  private RuntimeException notOpened(RuntimeException cause) {
    wasAway = cause instanceof UnreachableException || cause instanceof UnknownOutcomeException;
    // Even if it has opened unseen, nobody will commit it.
    return new CannotCreateTransactionException("The node has not opened a transaction", cause);
  }

  /** Returns null if the node is away. Only the first such call waits for the client's timeout. */
  OpenTransaction openUnlessAway(Duration timeLeft, String resource) {
    if (wasAway && !probe(client.get()).isSuccess()) {
      return null;
    }
    try {
      return open(timeLeft, resource);
    } catch (CannotCreateTransactionException e) {
      if (e.contains(UnreachableException.class) || e.contains(UnknownOutcomeException.class)) {
        return null;
      }
      throw e;
    }
  }
}
