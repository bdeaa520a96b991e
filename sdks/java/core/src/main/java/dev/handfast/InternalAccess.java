package dev.handfast;

import dev.handfast.internal.Framework;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Response;
import dev.handfast.internal.Timings;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Guard;
import dev.handfast.internal.jdbc.OutboxConnection;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Function;

/** Loading this class gives {@link Internals} its instance. */
final class InternalAccess extends Internals {
  static {
    set(new InternalAccess());
  }

  @Override
  public Transport transport(Handfast client) {
    return client.calls.transport;
  }

  @Override
  public int errorStatus(Transaction transaction) {
    return transaction.errorStatus;
  }

  @Override
  public Connection adopt(
      Transaction transaction, String resource, BorrowedConnection connection, Guard guard)
      throws SQLException {
    return transaction.adopt(resource, connection, guard);
  }

  @Override
  public OpenTransaction openForMethod(Handfast client, Request request, String local) {
    Opener opener = new Opener(client, request);
    Result earlier = opener.openForMethod(local);
    if (earlier != null) {
      throw new AlreadyCommittedException(earlier);
    }
    var opened = new OpenTransaction(opener);
    ThreadTransactions.forget(opened);
    return opened;
  }

  @Override
  public void openAtNode(OpenTransaction transaction) {
    transaction.openAtNode();
  }

  @Override
  public void startSaga(Transaction transaction, Function<JsonCodec, SagaRun> run) {
    transaction.addStart(run);
  }

  @Override
  public void setFramework(Handfast client, Framework framework) {
    client.threadTransactions.framework = framework;
  }

  @Override
  public boolean startsWithoutNode(Handfast client) {
    return client.startsWithoutNode;
  }

  @Override
  public Timings timings(Handfast client) {
    return client.calls.timings;
  }

  @Override
  public ProblemException withCure(ProblemException refusal, String cure) {
    return new ProblemException(refusal, cure);
  }

  @Override
  public WithCommit withCommit(Handfast client, OutboxConnection connection) {
    return new WithCommit(client, connection);
  }

  @Override
  public JsonCodec codec(WithCommit withCommit) {
    return withCommit.client.codec();
  }

  @Override
  public Result awaitPending(Handfast client, String gid, Duration within) {
    return client.calls.pollPendingRun(gid, within).unlessRefused().result(false, client.codec());
  }

  @Override
  public SagaRun withHeaders(SagaRun run, Map<String, String> headers) {
    return run.withHeaders(headers);
  }

  @Override
  public Map<String, Object> encode(Object part, JsonCodec codec, boolean isDefinition) {
    return new Encoder(codec, isDefinition).encode((Fields) part);
  }

  @Override
  public String plainJson(JsonCodec codec, Object value) {
    return Values.plainJson(codec, value);
  }

  @Override
  public String wholeJson(JsonCodec codec, Object value) {
    return Values.wholeJson(codec, value);
  }

  @Override
  public Map<String, Object> encodeEvent(NewEvent event, JsonCodec codec) {
    return new Encoder(codec, false).encodePlain(event);
  }

  @Override
  public Map<String, Object> encodeAppend(Expect state, List<NewEvent> events, JsonCodec codec) {
    List<Object> trees = new ArrayList<>();
    for (NewEvent event : events) {
      Map<String, Object> tree = encodeEvent(event, codec);
      tree.putIfAbsent(Wire.NewEvent.ID, event.generatedId());
      trees.add(tree);
    }
    // The node takes an expectation only if all events are for one stream.
    return state == Expect.ANY
        ? Map.of(Wire.AppendEvents.EVENTS, trees)
        : Map.of(Wire.AppendEvents.EVENTS, trees, Wire.AppendEvents.EXPECT, state.value);
  }

  @Override
  public HandfastException failureOf(Response response) {
    return Outcome.failureOf(response);
  }

  @Override
  public JsonObject decode(Response response, String method) {
    return NodeCalls.decode(response, method);
  }
}
