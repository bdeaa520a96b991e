package dev.handfast;

import dev.handfast.internal.Edition;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Parent;
import dev.handfast.internal.Response;
import dev.handfast.internal.Trace;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.internal.jdbc.OutboxConnection;
import java.net.http.HttpClient;
import java.nio.file.Path;
import java.sql.Connection;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.function.Supplier;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/**
 * The client of a node. Make one for the application: it is safe for concurrent use.
 *
 * <pre>{@code
 * Handfast hf = Handfast.builder("http://127.0.0.1:7400").build();
 * hf.transaction(Request.of("order-42"), tx -> {
 *   debit(tx.join("ledger", ledger));
 *   reserve(tx.join("stock", stock));
 * });
 * }</pre>
 *
 * <p>A method that runs a transaction returns only if it has committed. It throws an {@link
 * AbortedException} if nothing of it happens, an {@link UnknownOutcomeException} if that is not
 * known yet, and another {@link HandfastException} if it has not started. An interrupt ends every
 * wait, and stays set.
 */
@NullMarked
public final class Handfast {
  final NodeCalls calls;
  final SessionLeases leases;
  final ThreadTransactions threadTransactions = new ThreadTransactions();
  final boolean startsWithoutNode;
  private final JsonCodec codec;
  private final BlockRunner runner;

  private Handfast(Builder settings) {
    Supplier<Map<String, String>> trace =
        Objects.requireNonNullElseGet(settings.trace, Trace::detect);
    calls =
        new NodeCalls(
            new Transport(
                settings.urls,
                settings.tokenSource(),
                settings.timeout,
                settings.http,
                trace,
                settings.failsFast));
    leases = new SessionLeases(calls.transport);
    startsWithoutNode = settings.startsWithoutNode;
    codec = settings.codec;
    runner = settings.runner;
  }

  /** Begins a client, with the addresses of a node and its standbys, and commas between them. */
  public static Builder builder(String urls) {
    return new Builder(urls);
  }

  /** The codec for your values. */
  public JsonCodec codec() {
    return codec;
  }

  /**
   * Runs a block as one transaction, which commits if the block returns.
   *
   * <p>If the block throws, or the thread is interrupted before the commit, the transaction aborts.
   * The {@link AbortedException} has the block's exception as its cause; an {@link Error} passes
   * unchanged. If the gid has been used, the block does not run: the outcome is that of the first
   * run.
   */
  public Result transaction(Request request, Block block) {
    return runBlock(new Opener(this, request), block);
  }

  /**
   * Is {@link #transaction}, but runs the block again after a retryable abort, such as a deadlock,
   * as {@code GID:try2} and so on. At most one try commits, whatever the number of callers, and
   * each begins after the undos of earlier ones.
   *
   * @param attempts how often this caller runs the block at most
   */
  public Result retry(Request request, int attempts, Block block) {
    return Tries.run(this, request, attempts, block);
  }

  /**
   * Is {@link #transaction}, but returns the block's value after the commit.
   *
   * @throws AlreadyCommittedException if the block did not run, because an earlier run under this
   *     gid has committed
   */
  public <T extends @Nullable Object> T compute(Request request, ValueBlock<T> block) {
    return valueOf(block, keeping -> transaction(request, keeping));
  }

  /** Is {@link #retry}, and returns as {@link #compute(Request, ValueBlock)} does. */
  public <T extends @Nullable Object> T compute(
      Request request, int attempts, ValueBlock<T> block) {
    return valueOf(block, keeping -> retry(request, attempts, keeping));
  }

  private static <T> T valueOf(ValueBlock<T> block, Function<Block, Result> run) {
    AtomicReference<T> value = new AtomicReference<>();
    Result result = run.apply(tx -> value.set(block.run(tx)));
    if (result.repeated()) {
      throw new AlreadyCommittedException(result);
    }
    return value.get();
  }

  Result runBlock(Opener opener, Block block) {
    Result earlier = opener.open();
    if (earlier != null) {
      return earlier;
    }
    try (OpenTransaction tx = new OpenTransaction(opener)) {
      try {
        return runner.run(tx, block);
      } catch (Exception e) {
        if (e instanceof InterruptedException) {
          Thread.currentThread().interrupt();
        }
        return tx.endAfter(e);
      }
    }
  }

  /**
   * Opens a transaction that you end yourself, as a transaction manager does. Prefer {@link
   * #transaction}.
   *
   * @throws AlreadyCommittedException if an earlier run under this gid has committed
   */
  public OpenTransaction open(Request request) {
    Opener opener = new Opener(this, request);
    Result earlier = opener.open();
    if (earlier != null) {
      throw new AlreadyCommittedException(earlier);
    }
    return new OpenTransaction(opener);
  }

  /**
   * Takes part in the transaction of a calling service. It sends no request yet.
   *
   * @param ticket the request's header {@code Handfast-Join}, or null if it has none
   * @throws CallRefusedException if that is missing or malformed
   */
  public JoinedTransaction join(@Nullable String ticket) {
    return join(ticket, null, null);
  }

  /** Joins, and continues the trace in the request's headers, unless there is a current span. */
  public JoinedTransaction join(
      @Nullable String ticket, @Nullable String traceparent, @Nullable String tracestate) {
    return new JoinedTransaction(new Callee(this, ticket, Trace.headers(traceparent, tracestate)));
  }

  /**
   * Runs a whole transaction, and waits for its outcome: for as long as its steps may take, and
   * then the client's timeout. The same gid with the same content is the same transaction.
   */
  public Result run(Request request) {
    return run(
        NodeCalls.TRANSACTIONS,
        Map.of(),
        encodeWhole(request),
        request.stepsTime().plus(request.votesTime()),
        Duration.ZERO);
  }

  /** Is {@link #run}, but returns the gid as soon as the node has the transaction. */
  public String start(Request request) {
    return start(NodeCalls.TRANSACTIONS, Map.of(), encodeWhole(request), request.locksTime());
  }

  /**
   * Runs a stored saga, and waits for its outcome: for its delay, 30 s, and then the client's
   * timeout. The same gid with the same input is the same run.
   */
  public Result runSaga(SagaRun run) {
    threadTransactions.checkStart(run.name);
    Duration delay = run.duration(Wire.RunSaga.DELAY_MS, Duration.ZERO);
    return run(run.path(), Parent.addTo(run.headers), encode(run), Branch.DEFAULT_STEP, delay);
  }

  /**
   * Is {@link #runSaga}, but returns the gid as soon as the node has the run. Both throw
   * IllegalStateException inside a transaction: use {@link Transaction#startSaga} there.
   */
  public String startSaga(SagaRun run) {
    threadTransactions.checkStart(run.name);
    return start(run.path(), Parent.addTo(run.headers), encode(run), Duration.ZERO);
  }

  /**
   * Runs work whose effects stay even if the thread's transaction, or its step, rolls back. It may
   * start sagas through this client, and Spring's beans commit by themselves in it.
   */
  public <T extends @Nullable Object, E extends Exception> T outsideTransaction(
      OutsideWork.WithValue<T, E> work) throws E {
    return threadTransactions.outside(work);
  }

  /** Is {@link #outsideTransaction(OutsideWork.WithValue)} for work without a value. */
  public <E extends Exception> void outsideTransaction(OutsideWork<E> work) throws E {
    threadTransactions.outside(
        () -> {
          work.run();
          return null;
        });
  }

  /** Writes requests to the outbox table, in the transaction that the connection is in. */
  public WithCommit withCommit(Connection connection) {
    return new WithCommit(this, OutboxConnection.of(connection));
  }

  /**
   * Is {@link #withCommit(Connection)} for Hibernate's {@code EntityManager}, {@code Session} or
   * {@code StatelessSession}. The parameter has no JPA type, because the SDK runs without JPA.
   */
  public WithCommit withCommit(Object entityManager) {
    return new WithCommit(this, OutboxConnection.of(entityManager));
  }

  /**
   * Waits for the outcome of a transaction, also while the node is away, and also in another
   * process. After a restart or a {@link #retry}, the outcome is that of the newest try.
   *
   * @throws PausedException if the run waits for an operator
   * @throws UnknownOutcomeException if the time is over first
   * @throws ProblemException with the status 404 if the node does not know the gid
   */
  public Result await(String gid, Duration within) {
    return calls.pollNewestTry(gid, within).unlessRefused().result(false, codec);
  }

  /**
   * The transactions that match, the newest first. Each iteration reads pages as it needs them. It
   * throws an {@link UnreachableException} at its end if it may lack runs, because a node of the
   * cluster is away.
   */
  public Iterable<RunSummary> listRuns(RunFilter filter) {
    Objects.requireNonNull(filter, "filter");
    return () -> new RunIterator(calls.transport, filter);
  }

  /** Erases the data of a finished run, as {@link Erasure} describes. */
  public Erasure erase(String gid, String reason) {
    return new Eraser(calls, reason).eraseRun(gid);
  }

  /** Erases the data of the finished runs that have all of these labels. */
  public Erasure erase(Map<String, String> labels, String reason) {
    return new Eraser(calls, reason).eraseLabelled(labels);
  }

  /**
   * Takes a consistent snapshot of PostgreSQL resources and {@code events}. Connections can join it
   * for 60 s.
   */
  public Cut cut(String... resources) {
    return new Cut(calls.transport, List.of(resources));
  }

  /**
   * Ends a wait, whose output the data becomes. It is safe to repeat.
   *
   * @throws ProblemException with the code {@code too_late} if the run no longer waits for it, and
   *     the wait has no undo
   */
  public Receipt signal(String gid, String name, @Nullable Object data) {
    Map<String, Object> body = new HashMap<>(Map.of(Wire.SendSignal.NAME, name));
    body.put(Wire.SendSignal.DATA, Json.parse(Values.wholeJson(codec, data)));
    return command(gid, ":signal", body);
  }

  /**
   * Aborts a run that is not decided: workers interrupt its functions, and its steps are undone. It
   * returns once the run has aborted, for whichever reason, and is safe to repeat.
   *
   * @throws ProblemException with the code {@code wrong_state} if the run has committed, or has
   *     reached its point of no return
   */
  public void cancel(String gid, String reason) {
    Response response =
        calls.postOrFailFast(
            gid, ":abort", Map.of(Wire.AbortTransaction.REASON, reason), Duration.ZERO);
    if (Outcome.of(gid, response).isAborted()) {
      return;
    }
    NodeCalls.decode(response, "POST");
    if (!calls.await(gid, Duration.ZERO).isAborted()) {
      throw new UnknownOutcomeException(gid, "the node has not confirmed the abort");
    }
  }

  /**
   * Cancels a delayed delivery. It is safe to repeat.
   *
   * @throws ProblemException with the code {@code too_late} if the delivery may have left
   */
  public Receipt cancelDelivery(String gid, String branch) {
    return command(gid, ":cancel", Map.of(Wire.CancelDelivery.BRANCH, branch));
  }

  private Receipt command(String gid, String verb, Object body) {
    JsonObject receipt =
        NodeCalls.decode(calls.postOrFailFast(gid, verb, body, Duration.ZERO), "POST");
    return new Receipt(
        receipt.text(Wire.Receipt.GID),
        receipt.text(Wire.Receipt.BRANCH),
        receipt.text(Wire.Receipt.STATUS),
        receipt.flag(Wire.Receipt.DIFFERS),
        (String) receipt.get(Wire.Receipt.UNUSED_AS));
  }

  Map<String, Object> encode(Fields part) {
    return new Encoder(codec, false).encode(part);
  }

  private Map<String, Object> encodeWhole(Request request) {
    if (!request.sessionNames().isEmpty()) {
      throw new IllegalArgumentException("sessions need a block: use `transaction`");
    }
    return encode(request);
  }

  private Result run(
      String path,
      Map<String, String> headers,
      Map<String, Object> body,
      Duration nodeTime,
      Duration delay) {
    long began = System.nanoTime();
    Response response = calls.postNamed(path, headers, body, nodeTime);
    Outcome seen =
        Outcome.ofStart(path, (String) body.get(Wire.BeginTransaction.GID), response)
            .unlessRefused();
    if (seen.view() == null && "snapshot".equals(body.get(Wire.BeginTransaction.ISOLATION))) {
      // A snapshot read is not recorded: without its response it has failed, as a GET has.
      throw Outcome.failureOf(response);
    } else if (seen.isRunning()) {
      Duration left =
          nodeTime
              .plus(delay)
              .plus(calls.transport.timeout())
              .minusNanos(System.nanoTime() - began);
      seen = calls.pollRestarts(seen.gid(), left);
    }
    return seen.result(false, codec);
  }

  private String start(
      String path, Map<String, String> headers, Map<String, Object> body, Duration nodeTime) {
    body.put(Wire.BeginTransaction.WAIT, "none");
    Response response = calls.postNamed(path, headers, body, nodeTime);
    Outcome seen =
        Outcome.ofStart(path, (String) body.get(Wire.BeginTransaction.GID), response)
            .unlessRefused();
    return seen.isRunning() ? seen.gid() : seen.result(false, codec).gid();
  }

  /** The settings of a client. */
  public static final class Builder {
    private final String urls;
    private Supplier<String> token;
    private Duration timeout = Duration.ofSeconds(10);
    private JsonCodec codec = JsonCodec.detect();
    private BlockRunner runner =
        (tx, block) -> {
          block.run(tx);
          return tx.commit();
        };
    private HttpClient http;
    private Supplier<Map<String, String>> trace;
    private boolean startsWithoutNode = true;
    private boolean failsFast;

    private Builder(String urls) {
      this.urls = Objects.requireNonNull(urls, "the node's address is null");
    }

    /** Accepts only 2027, and has no effect. */
    public Builder edition(int year) {
      Edition.check(year);
      return this;
    }

    /**
     * The bearer token. The default, also for null, is the token in the file that {@code
     * HANDFAST_TOKEN_FILE} names, or else none.
     */
    public Builder token(@Nullable String token) {
      String checked = Transport.checkToken(token);
      return tokenSupplier(token == null ? null : () -> checked);
    }

    /** Reads the token from a file: now, and then again for requests, at most once a second. */
    public Builder tokenFile(Path file) {
      return tokenSupplier(new TokenFile(file));
    }

    /** Gives the token for each request, on its thread. If it throws, the request is not sent. */
    public Builder tokenSupplier(@Nullable Supplier<@Nullable String> token) {
      this.token = token;
      return this;
    }

    private Supplier<String> tokenSource() {
      if (token != null) {
        return token;
      }
      String file = System.getenv().getOrDefault("HANDFAST_TOKEN_FILE", "");
      return file.isEmpty() ? () -> "" : new TokenFile(Path.of(file));
    }

    /**
     * How long a request is retried, beyond the time that the node needs for it. The default is 10
     * s. With zero, each address gets one attempt.
     */
    public Builder timeout(Duration timeout) {
      if (timeout.isNegative()) {
        throw new IllegalArgumentException("the timeout cannot be negative");
      }
      this.timeout = timeout;
      return this;
    }

    /**
     * Lets workers, consumers and the registration of sagas start while the node is down. They then
     * connect in the background. Otherwise their start throws. The default is true.
     */
    public Builder startWithoutNode(boolean isOn) {
      this.startsWithoutNode = isOn;
      return this;
    }

    /**
     * While the last attempt to connect has failed at each address, a call throws {@link
     * UnreachableException} at once. Commits, aborts, waits, workers and consumers keep their
     * retries. The default is false.
     */
    public Builder failFast(boolean isOn) {
      this.failsFast = isOn;
      return this;
    }

    /** The codec for your values. The default is {@link JsonCodec#detect}. */
    public Builder codec(JsonCodec codec) {
      this.codec = Objects.requireNonNull(codec);
      return this;
    }

    /** Sends the requests, for example with other certificates. It must not follow redirects. */
    public Builder httpClient(@Nullable HttpClient http) {
      this.http = http;
      return this;
    }

    /**
     * Gives {@code traceparent} and {@code tracestate} (W3C Trace Context) for each request, on its
     * thread. The default is OpenTelemetry's current span, if that library is on the class path.
     */
    public Builder trace(@Nullable Supplier<Map<String, String>> headers) {
      this.trace = headers;
      return this;
    }

    /** For a framework that binds each block's transaction to its thread. */
    public Builder blockRunner(BlockRunner runner) {
      this.runner = Objects.requireNonNull(runner);
      return this;
    }

    /** Checks the settings. The client connects when it is first used. */
    public Handfast build() {
      return new Handfast(this);
    }
  }
}
