package dev.handfast.internal;

import dev.handfast.Expect;
import dev.handfast.Handfast;
import dev.handfast.HandfastException;
import dev.handfast.JsonCodec;
import dev.handfast.NewEvent;
import dev.handfast.OpenTransaction;
import dev.handfast.ProblemException;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.SagaRun;
import dev.handfast.Transaction;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.WithCommit;
import dev.handfast.internal.jdbc.BorrowedConnection;
import dev.handfast.internal.jdbc.Guard;
import dev.handfast.internal.jdbc.OutboxConnection;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;

/** Gives the SDK's other packages what the public types keep from applications. */
public abstract class Internals {
  /** The header with the prefix of the route whose responses the SDK marks. */
  public static final String MARKED_ROUTE = "Handfast-Marked-Route";

  private static volatile Internals instance;

  protected Internals() {}

  public static Internals get() {
    if (instance == null) {
      try {
        Class.forName("dev.handfast.InternalAccess");
      } catch (ClassNotFoundException e) {
        throw new IllegalStateException("the jar is incomplete", e);
      }
    }
    return instance;
  }

  protected static void set(Internals value) {
    instance = value;
  }

  /** Whether the application has an optional library. */
  public static boolean hasClass(String name) {
    try {
      Class.forName(name, false, Internals.class.getClassLoader());
      return true;
    } catch (ClassNotFoundException | LinkageError e) {
      return false;
    }
  }

  public abstract Transport transport(Handfast client);

  /** The status of the last call to a service that has responded with an error, or 0. */
  public abstract int errorStatus(Transaction transaction);

  /**
   * Makes a guarded connection with autocommit off a session. Only on PostgreSQL may it have done
   * work already. After a failure, the caller must still destroy it.
   *
   * @return the session's connection, which can be another one only on MariaDB and MySQL
   */
  public abstract Connection adopt(
      Transaction transaction, String resource, BorrowedConnection connection, Guard guard)
      throws SQLException;

  /**
   * Is {@link Handfast#open} for a Spring method, whose deadline is the rest of its timeout.
   *
   * @param local null, or a MariaDB or MySQL resource that commits without the node if it stays the
   *     only participant
   */
  public abstract OpenTransaction openForMethod(Handfast client, Request request, String local);

  /** Makes sure that the node has the transaction, which may have begun under a lease. */
  public abstract void openAtNode(OpenTransaction transaction);

  /** Is {@link Transaction#startSaga}, so a failure to write the input aborts too. */
  public abstract void startSaga(Transaction transaction, Function<JsonCodec, SagaRun> run);

  /** Lets the client see a framework's transactions too. */
  public abstract void setFramework(Handfast client, Framework framework);

  public abstract boolean startsWithoutNode(Handfast client);

  public abstract Timings timings(Handfast client);

  /** A copy of the node's refusal, with a cure that only the SDK knows. */
  public abstract ProblemException withCure(ProblemException refusal, String cure);

  public abstract WithCommit withCommit(Handfast client, OutboxConnection connection);

  public abstract JsonCodec codec(WithCommit withCommit);

  /** Is {@link Handfast#await}, but also waits for the run to appear. */
  public abstract Result awaitPending(Handfast client, String gid, Duration within);

  /** A copy of the run, whose request to the node has these headers. */
  public abstract SagaRun withHeaders(SagaRun run, Map<String, String> headers);

  /** The JSON of a branch, call, message or request: for the node now, or for a stored saga. */
  public abstract Map<String, Object> encode(Object part, JsonCodec codec, boolean isDefinition);

  /** The JSON of a value that the node keeps as it is, with all digits. */
  public abstract String plainJson(JsonCodec codec, Object value);

  /** As {@link #plainJson}, but also with what the codec's settings lose, such as an empty list. */
  public abstract String wholeJson(JsonCodec codec, Object value);

  /** The JSON of an event outside a branch, with an id only if the application has given one. */
  public abstract Map<String, Object> encodeEvent(NewEvent event, JsonCodec codec);

  /** The body of a plain append. It is the same for the same objects, and so safe to repeat. */
  public abstract Map<String, Object> encodeAppend(
      Expect state, List<NewEvent> events, JsonCodec codec);

  /** The exception for a response that is no success, if nothing is unknown to the caller. */
  public abstract HandfastException failureOf(Response response);

  /** Makes a request that is safe to repeat, and decodes its response. */
  public final JsonObject send(Handfast client, String method, String path, Object body) {
    return decode(transport(client).send(NodeRequest.of(method, path, body)), method);
  }

  /**
   * Returns the body of a success.
   *
   * @throws UnknownOutcomeException if a request that changes something may have arrived
   * @throws HandfastException if it has changed nothing
   */
  public abstract JsonObject decode(Response response, String method);
}
