package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URI;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/**
 * How idempotency keys are handled on some routes. It is immutable: each method returns a copy. The
 * manual's page on idempotency keys explains each setting.
 */
public final class KeyRule implements Cloneable {
  private static final String HEADER = "[!#$%&'*+.^_`|~0-9A-Za-z-]+";
  private static final String NOBODY = "nobody";
  private static final int PARTS_MAX = 24;
  private static final int NAME_BYTES_MAX = 150;

  final Route route;
  private final String routeText;
  String keyHeader = "Idempotency-Key";
  boolean isExempt;
  boolean isKeyRequired;
  boolean isCallerRequired;
  boolean isCallerExplicit;
  // A rule that names no headers has these only for requests whose user has no id.
  List<String> caller = List.of("authorization");
  List<String> headers = List.of();
  List<String> fields = List.of();
  Duration wait = Duration.ofSeconds(30);
  boolean acceptsIfRunning;
  boolean runsIfUnknown;
  boolean runsWithoutStore;
  List<Integer> keep = List.of();
  List<Integer> retry = List.of();
  List<String> secretHeaders = List.of();
  Duration retain;
  Duration lease;
  int requestBytesMax = 2 << 20;
  int responseBytesMax = 1 << 20;
  String docs = "";

  private KeyRule(String route) {
    this.route = Route.parse(route);
    this.routeText = route;
  }

  /**
   * A rule for a method, a path within the application, or both, such as <code>POST /payments/{id}
   * </code> or <code>/files/{*path}</code>.
   */
  public static KeyRule of(String route) {
    return new KeyRule(route);
  }

  /** A rule for every request, which must be the last. */
  public static KeyRule all() {
    return new KeyRule("");
  }

  /** Passes requests through untouched, as for a login, whose response must not be stored. */
  public KeyRule exempt() {
    return with(copy -> copy.isExempt = true);
  }

  /** The header with the key. */
  public KeyRule keyHeader(String name) {
    return with(copy -> copy.keyHeader = checked("keyHeader", HEADER, name).get(0));
  }

  /** Refuses requests without a key. */
  public KeyRule keyRequired() {
    return with(copy -> copy.isKeyRequired = true);
  }

  /** Refuses requests without a caller. */
  public KeyRule callerRequired() {
    return with(copy -> copy.isCallerRequired = true);
  }

  /**
   * The headers that identify the caller. {@code cookie:session} is one cookie. With {@code
   * nobody}, all requests share one set of keys.
   */
  public KeyRule caller(String... sources) {
    boolean isShared = Stream.of(sources).anyMatch(NOBODY::equalsIgnoreCase);
    require(!isShared || sources.length == 1, "`caller` has `nobody`, so it can name no header");
    return with(
        copy -> {
          copy.caller =
              isShared ? List.of() : checked("caller", HEADER + "|cookie:[^\\s=;,]+", sources);
          copy.isCallerExplicit = true;
        });
  }

  /** The request headers that must be the same in a retry. */
  public KeyRule headers(String... names) {
    return with(copy -> copy.headers = checked("headers", HEADER, names));
  }

  /** JSON pointers to the only fields of the body that must be the same in a retry. */
  public KeyRule fields(String... pointers) {
    return with(copy -> copy.fields = checked("fields", "(?s)/.*", pointers));
  }

  /** How long a retry waits while the first request runs. The default is 30 s. */
  public KeyRule waitAtMost(Duration time) {
    require(!time.isNegative(), "the wait cannot be negative");
    return with(copy -> copy.wait = time);
  }

  /** After that wait, responds with 202 and an address to poll, and not with 409. */
  public KeyRule acceptIfRunning() {
    return with(copy -> copy.acceptsIfRunning = true);
  }

  /** Runs a request again if its first outcome is unknown. The handler must be safe to repeat. */
  public KeyRule runIfUnknown() {
    return with(copy -> copy.runsIfUnknown = true);
  }

  /** Runs requests while the node is away, at the risk of running them twice. */
  public KeyRule runWithoutStore() {
    return with(copy -> copy.runsWithoutStore = true);
  }

  /** Further statuses whose responses are stored. */
  public KeyRule keep(int... statuses) {
    return with(copy -> copy.keep = checked(statuses));
  }

  /** Further statuses whose responses are not stored, so that a retry runs again. */
  public KeyRule retry(int... statuses) {
    return with(copy -> copy.retry = checked(statuses));
  }

  /** Further response headers that are not stored. */
  public KeyRule secretHeaders(String... names) {
    return with(copy -> copy.secretHeaders = checked("secretHeaders", HEADER, names));
  }

  /** How long responses are kept. The node's default is a day. */
  public KeyRule retain(Duration time) {
    require(time.toMillis() > 0, "`retain` must be positive");
    return with(copy -> copy.retain = time);
  }

  /** How long a request counts as running after its process has died. The default is a minute. */
  public KeyRule lease(Duration time) {
    require(time.toMillis() > 0, "`lease` must be positive");
    return with(copy -> copy.lease = time);
  }

  /** The longest request body. The default is 2 MiB. */
  public KeyRule requestBytesMax(int bytes) {
    require(bytes >= 0, "`requestBytesMax` cannot be negative");
    return with(copy -> copy.requestBytesMax = bytes);
  }

  /** The longest response body that is stored. The default, and the node's limit, is 1 MiB. */
  public KeyRule responseBytesMax(int bytes) {
    require(bytes >= 0, "`responseBytesMax` cannot be negative");
    return with(copy -> copy.responseBytesMax = bytes);
  }

  /** The address of your documentation, to include in errors. */
  public KeyRule docs(URI address) {
    return with(copy -> copy.docs = address.toASCIIString());
  }

  private KeyRule with(Consumer<KeyRule> change) {
    KeyRule copy;
    try {
      copy = (KeyRule) clone();
    } catch (CloneNotSupportedException e) {
      throw new IllegalStateException(e);
    }
    change.accept(copy);
    List<String> names = Stream.concat(copy.headers.stream(), copy.fields.stream()).toList();
    boolean areShort = names.stream().allMatch(n -> n.getBytes(UTF_8).length <= NAME_BYTES_MAX);
    require(
        names.size() <= PARTS_MAX && areShort,
        "`headers` and `fields` take %d names of %d bytes".formatted(PARTS_MAX, NAME_BYTES_MAX));
    require(Collections.disjoint(copy.keep, copy.retry), "`keep` and `retry` share a status");
    require(!copy.isCallerRequired || !copy.caller.isEmpty(), "a required `caller` is empty");
    require(
        !copy.isExempt || !(copy.isKeyRequired || copy.isCallerRequired || copy.acceptsIfRunning),
        "an exempt route can neither require anything nor accept polls");
    return copy;
  }

  private List<String> checked(String setting, String pattern, String... names) {
    String form = setting.equals("fields") ? "a JSON pointer, such as /id" : "a header's name";
    for (String name : names) {
      require(name.matches(pattern), "`" + name + "` in `" + setting + "` must be " + form);
    }
    return List.of(names);
  }

  private List<Integer> checked(int[] statuses) {
    require(IntStream.of(statuses).allMatch(s -> s >= 200 && s < 600), "a status is 200 to 599");
    return IntStream.of(statuses).boxed().toList();
  }

  void require(boolean condition, String otherwise) {
    if (!condition) {
      throw new IllegalArgumentException(this + " is wrong: " + otherwise);
    }
  }

  @Override
  public String toString() {
    return routeText.isEmpty() ? "the rule for all routes" : "the rule for `" + routeText + "`";
  }
}
