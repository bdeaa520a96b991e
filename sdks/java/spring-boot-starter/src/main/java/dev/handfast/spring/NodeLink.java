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
    return open(request(timeLeft, resources), null);
  }

  private static Request request(Duration timeLeft, String... resources) {
    Request request = Request.create();
    request = resources.length == 0 ? request : request.sessions(resources);
    return timeLeft == null ? request : request.deadline(timeLeft);
  }

  private OpenTransaction open(Request request, String local) {
    try {
      OpenTransaction opened = Internals.get().openForMethod(client.get(), request, local);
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

  /**
   * Opens a transaction that this MariaDB or MySQL can commit alone. Returns null if that needs the
   * node, which is away. Only the first such call waits for the client's timeout.
   */
  OpenTransaction openUnlessAway(Duration timeLeft, String resource) {
    if (wasAway && !probe(client.get()).isSuccess()) {
      return null;
    }
    try {
      return open(request(timeLeft, resource), resource);
    } catch (CannotCreateTransactionException e) {
      if (e.contains(UnreachableException.class) || e.contains(UnknownOutcomeException.class)) {
        return null;
      }
      throw e;
    }
  }
}
