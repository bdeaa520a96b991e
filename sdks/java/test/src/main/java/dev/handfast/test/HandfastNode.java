package dev.handfast.test;

import dev.handfast.Handfast;
import dev.handfast.ProblemException;
import dev.handfast.RunFilter;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.Edition;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.saga.Saga;
import dev.handfast.saga.Worker;
import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Deque;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.OptionalLong;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * The real node on a free port of 127.0.0.1, with a data directory of its own.
 *
 * <p>As a static field with {@code @RegisterExtension}, it runs for the class, and as an instance
 * field, for each test. A test that has failed shows the node's log. Each test finds the node
 * running, even if the last one has killed it.
 */
public final class HandfastNode
    implements BeforeAllCallback,
        AfterAllCallback,
        BeforeEachCallback,
        AfterEachCallback,
        AutoCloseable {
  private static final Duration WITHIN = Duration.ofMinutes(1);
  // How long a run may take to come from an outbox table.
  private static final Duration APPEAR_WITHIN = Duration.ofSeconds(10);
  private static final int LOG_LINES_MAX = 200;
  private static final String ANY_PORT = "http://127.0.0.1:0";

  private final Map<String, Supplier<String>> resources;
  private final Map<String, String> settings;
  private final Map<String, String> env;
  private final String token;
  private final String binary;

  private final Deque<String> log = new ArrayDeque<>();

  private final List<Worker> workers = new ArrayList<>();

  private volatile String url = ANY_PORT;
  private volatile Handfast client;
  private Path directory;
  private NodeProcess process;
  // The class or test with which the node ends. A nested class gets the same callbacks.
  private String scope;
  // The number of workers that were started before the current test.
  private int earlierWorkers;

  private HandfastNode(Builder builder) {
    resources = new LinkedHashMap<>(builder.resources);
    settings = new LinkedHashMap<>(builder.settings);
    env = Map.copyOf(builder.env);
    token = builder.token;
    binary = builder.binary;
  }

  /** Begins the settings of a node. */
  public static Builder builder() {
    return new Builder();
  }

  /** Starts the node unless it runs, and waits until it is ready. JUnit calls this for you. */
  public synchronized HandfastNode start() {
    if (process != null) {
      return this;
    }
    process = new NodeProcess(command(), env, this::record);
    String address = process.awaitUrl(WITHIN);
    if (address != null) {
      url = address;
      client = Objects.requireNonNullElseGet(client, this::newClient);
    }
    if (address == null
        || !send(NodeRequest.of("GET", "/readyz", null).timeout(WITHIN)).isSuccess()) {
      kill();
      throw new IllegalStateException("the node did not start:\n" + log());
    }
    return this;
  }

  private Handfast newClient() {
    return Handfast.builder(url).token(token).build();
  }

  /** The address, which stays the same after a restart. The first call starts the node. */
  public String url() {
    client();
    return url;
  }

  /** A client of the node. The first call starts the node. */
  public Handfast client() {
    if (client == null) {
      start();
    }
    return client;
  }

  /**
   * Starts a worker for the sagas. It ends with the test that has started it, or else with the
   * node, and interrupts the functions that still run then.
   */
  public synchronized Worker worker(Saga<?>... sagas) {
    Worker worker = Worker.of(client(), sagas).grace(Duration.ZERO).start();
    workers.add(worker);
    return worker;
  }

  private synchronized void closeWorkers(int kept) {
    while (workers.size() > kept) {
      workers.remove(workers.size() - 1).close();
    }
  }

  /** Ends the node as a crash would. Its data stays. */
  public synchronized void kill() {
    if (process != null) {
      process.kill();
      process = null;
    }
  }

  /** Kills the node if it runs, and starts it with the same data and address. */
  public synchronized void restart() {
    kill();
    start();
  }

  /** Skips time for all transactions, and returns once the timers that are due have fired. */
  public void advance(Duration time) {
    advanceBy(time.toMillis());
  }

  /** Returns the node's time. */
  private long advanceBy(long milliseconds) {
    NodeRequest request =
        NodeRequest.of("POST", "/v1/clock:advance", Map.of(Wire.AdvanceClock.BY_MS, milliseconds));
    // One attempt, because a second would skip twice.
    Response response = send(request.nodeTime(WITHIN).timeout(Transport.ONE_ROUND));
    return Internals.get().decode(response, "POST").number(Wire.ClockTime.NOW_MS);
  }

  /**
   * Waits for up to a minute until a transaction has ended everywhere, with its undos and
   * deliveries, or waits for a signal, a time or an operator. A queued run has settled while its
   * delay lasts, or while it is behind a lease or a run that waits in such a way. In a saga with a
   * queue, all runs that have begun must wait.
   *
   * <p>If the node reads an outbox table, this first waits for up to 10 s until the run appears.
   *
   * <p>It also settles the transactions that undo the signals which this one has not used.
   *
   * @return the state, such as {@code committed} or {@code running}
   */
  public String settle(String gid) {
    return settle(gid, false);
  }

  /**
   * As {@link #settle}, but skips the pauses between retries, delays, and waits that have a time
   * limit, also those of the runs that a queued one is behind. The clock stands for all
   * transactions, and skips nothing while a function of this one runs.
   */
  public String fastForward(String gid) {
    return settle(gid, true);
  }

  private String settle(String gid, boolean skipsTime) {
    String state = settleOne(gid, skipsTime);
    // The node gives this label to the transaction of an unused signal.
    RunFilter unused = RunFilter.create().label("for", gid).state("open");
    client().listRuns(unused).forEach(undo -> settleOne(undo.gid(), skipsTime));
    return state;
  }

  private String settleOne(String gid, boolean skipsTime) {
    Backoff backoff = new Backoff(Duration.ofMillis(2), WITHIN);
    ProgressReader reader = new ProgressReader(client(), () -> advanceBy(0));
    if (readsOutbox()) {
      waitUntilKnown(reader, gid);
    }
    while (true) {
      JsonObject view = reader.read(gid);
      ProgressReader.Progress progress = reader.progressOf(view);
      OptionalLong due = skipsTime ? progress.nextTimer() : OptionalLong.empty();
      if (due.isPresent() && !backoff.left().isNegative()) {
        advanceBy(Math.max(1, due.getAsLong() - advanceBy(0)));
        backoff = new Backoff(Duration.ofMillis(2), backoff.left());
      } else if (progress.hasSettled()) {
        return view.text(Wire.Transaction.STATE);
      } else if (!backoff.pause()) {
        throw new IllegalStateException(
            gid + " has not settled, but is " + view.text(Wire.Transaction.STATE));
      }
    }
  }

  private boolean readsOutbox() {
    return settings.entrySet().stream()
        .anyMatch(it -> it.getKey().endsWith(".outbox") && it.getValue().equals("true"));
  }

  private static void waitUntilKnown(ProgressReader reader, String gid) {
    Backoff backoff = new Backoff(Duration.ofMillis(2), APPEAR_WITHIN);
    while (true) {
      try {
        reader.read(gid);
        return;
      } catch (ProblemException problem) {
        if (!problem.code().equals("no_such_transaction") || !backoff.pause()) {
          throw problem;
        }
      }
    }
  }

  /** The last 200 lines of the node's log. */
  public String log() {
    synchronized (log) {
      return String.join("\n", log);
    }
  }

  /** Ends the node and deletes its data. Wait for outcomes first: it finishes nothing more. */
  @Override
  public synchronized void close() {
    try {
      closeWorkers(0);
    } finally {
      kill();
    }
    if (directory != null) {
      try (Stream<Path> files = Files.walk(directory)) {
        files.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
      } catch (IOException e) {
        throw new UncheckedIOException(e);
      }
    }
    directory = null;
    client = null;
    url = ANY_PORT;
  }

  @Override
  public void beforeAll(ExtensionContext context) {
    beforeEach(context);
  }

  @Override
  public synchronized void beforeEach(ExtensionContext context) {
    scope = Objects.requireNonNullElse(scope, context.getUniqueId());
    earlierWorkers = workers.size();
    start();
  }

  @Override
  public void afterEach(ExtensionContext context) {
    if (context.getExecutionException().isPresent()) {
      System.err.println("The node's log:\n" + log());
    }
    closeWorkers(earlierWorkers);
    afterAll(context);
  }

  @Override
  public synchronized void afterAll(ExtensionContext context) {
    if (context.getUniqueId().equals(scope)) {
      scope = null;
      close();
    }
  }

  private Response send(NodeRequest request) {
    return Internals.get().transport(client()).send(request);
  }

  private void record(String line) {
    synchronized (log) {
      if (log.size() == LOG_LINES_MAX) {
        log.removeFirst();
      }
      log.add(line);
    }
  }

  private List<String> command() {
    try {
      directory = directory == null ? Files.createTempDirectory("handfast-") : directory;
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    List<String> command = new ArrayList<>(List.of(binary, "serve", "--json", "--test-clock"));
    command.addAll(List.of("--listen", URI.create(url).getAuthority()));
    command.addAll(List.of("--data-dir", directory.resolve("data").toString()));
    resources.forEach(
        (name, address) -> command.addAll(List.of("--resource", name + "=" + address.get())));
    settings.forEach((key, value) -> command.addAll(List.of("--set", key + "=" + value)));
    return command;
  }

  /** The settings of a test's node. */
  public static final class Builder {
    private final Map<String, Supplier<String>> resources = new LinkedHashMap<>();
    private final Map<String, String> settings = new LinkedHashMap<>();
    private final Map<String, String> env = new HashMap<>();
    // Not null, which would mean the token in the developer's HANDFAST_TOKEN_FILE.
    private String token = "";
    private String binary = System.getenv().getOrDefault("HANDFAST_BINARY", "handfast");

    private Builder() {}

    /** Adds a resource, with an address such as {@code service+http://127.0.0.1:8001}. */
    public Builder resource(String name, String address) {
      return resource(name, () -> address);
    }

    /** Adds a resource whose address is known only when the node starts. */
    public Builder resource(String name, Supplier<String> address) {
      resources.put(name, address);
      return this;
    }

    /** Adds any other setting, such as {@code transaction.timeout_ms}. */
    public Builder setting(String key, String value) {
      settings.put(key, value);
      return this;
    }

    /** Adds a variable, for settings such as {@code signing_secret_env}. */
    public Builder env(String name, String value) {
      env.put(name, value);
      return this;
    }

    /** Accepts only 2027, and has no effect. */
    public Builder edition(int year) {
      Edition.check(year);
      return this;
    }

    /** The token of the client, if the settings ask for one. */
    public Builder token(String token) {
      this.token = token;
      return this;
    }

    /**
     * The program. The default is {@code $HANDFAST_BINARY}, or else {@code handfast} on the PATH.
     */
    public Builder binary(Path program) {
      binary = program.toString();
      return this;
    }

    /** Returns the node, which has not started yet. */
    public HandfastNode build() {
      return new HandfastNode(this);
    }
  }
}
