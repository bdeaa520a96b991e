package dev.handfast;

import dev.handfast.internal.Framework;
import dev.handfast.internal.SagaInternals;
import dev.handfast.internal.Wire;
import dev.handfast.internal.jdbc.OutboxConnection;
import dev.handfast.internal.jdbc.OutboxTable;
import dev.handfast.saga.Run;
import java.util.List;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/**
 * Requests that take effect if and only if your own database transaction commits. Each is one
 * {@code INSERT} into the table {@code handfast_outbox}, which the node drains. It never contacts
 * the node, and opens and commits nothing.
 *
 * <pre>{@code
 * Run run = booking.start(hf.withCommit(connection), "booking-7", request);
 * connection.commit();
 * }</pre>
 *
 * <p>Nothing in a request can be a {@link Template}. A method throws {@link
 * IllegalArgumentException} for a bad request, and {@link IllegalStateException} if no transaction
 * is open; both come before any statement. A failed statement gives an {@link
 * OutboxTableException}.
 */
@NullMarked
public final class WithCommit {
  final Handfast client;
  private final OutboxConnection connection;
  private final OutboxEncoder encoder;

  WithCommit(Handfast client, OutboxConnection connection) {
    this.client = client;
    this.connection = connection;
    this.encoder = new OutboxEncoder(client.codec());
  }

  /**
   * Starts a saga by its name. For a saga in code, use {@link
   * dev.handfast.saga.Saga#start(WithCommit, String, Object)}.
   *
   * @return the run, which appears at the node after the commit: wait for it only then
   */
  public Run startSaga(SagaRun run) {
    SagaRun named = run.fields.containsKey(Wire.RunSaga.GID) ? run : run.gid(client.calls.newGid());
    insert(encoder.start(named));
    return SagaInternals.get().pendingRun(client, named.fields.get(Wire.RunSaga.GID).toString());
  }

  /** Ends a wait of a run, as {@link Handfast#signal} does. */
  public void signal(String gid, String name, @Nullable Object data) {
    insert(encoder.signal(gid, name, data));
  }

  /**
   * Aborts a run as {@link Handfast#cancel} does, unless that is too late. It shortens a long
   * reason.
   */
  public void cancel(String gid, String reason) {
    insert(encoder.cancel(gid, reason));
  }

  /** Sends a message, until that succeeds. */
  public void deliver(String resource, Message message) {
    deliver(OutboxDelivery.of(resource, message));
  }

  /** Makes a call, until that succeeds. */
  public void deliver(String resource, Call call) {
    deliver(OutboxDelivery.of(resource, call));
  }

  /** Sends a message or makes a call, with options. */
  public void deliver(OutboxDelivery delivery) {
    insert(encoder.deliver(delivery));
  }

  /**
   * For tests without a node: the requests that are in the table, in their order, with those that
   * this transaction has not committed yet. It needs no transaction.
   */
  public List<OutboxRequest> requests() {
    return connection.read(OutboxTable::selectRequests).stream()
        .map(text -> OutboxRequest.parse(text, client.codec()))
        .toList();
  }

  private void insert(String request) {
    Framework framework = client.threadTransactions.framework;
    if (framework != null && connection instanceof OutboxConnection.Jdbc(var plain)) {
      framework.checkNotEnded(plain);
    }
    connection.write(jdbc -> OutboxTable.insert(jdbc, request));
  }
}
