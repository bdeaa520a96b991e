package dev.handfast.event;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.Expect;
import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.NewEvent;
import dev.handfast.ProblemException;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.UnreachableException;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.net.URLEncoder;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * The node's event store. It is safe for concurrent use. Its appends take no part in a transaction:
 * for that, add {@link dev.handfast.Branch#events} to the transaction.
 */
public final class EventStore {
  static final int PAGE_EVENTS_MAX = 1000;
  static final Duration FOREVER = Duration.ofDays(100 * 366);
  // Some proxies cut requests after a minute or sooner.
  private static final Duration FOLLOW_WAIT = Duration.ofSeconds(20);
  private static final Duration FIRST_PAUSE = Duration.ofMillis(25);

  final Transport transport;
  final JsonCodec codec;
  private final boolean mayFailFast;

  /** Some events, and the position up to which the node has looked. */
  record Page(List<StoredEvent> events, long next) {}

  public EventStore(Handfast client) {
    this(client, true);
  }

  /** A consumer keeps its retries, whatever the client's option {@code failFast} says. */
  static EventStore forConsumer(Handfast client) {
    return new EventStore(client, false);
  }

  private EventStore(Handfast client, boolean mayFailFast) {
    this.mayFailFast = mayFailFast;
    this.transport = Internals.get().transport(client);
    this.codec = client.codec();
  }

  /** Appends all events or none, to any streams. See {@link #append(Expect, NewEvent...)}. */
  public Appended append(NewEvent... events) {
    return append(Expect.ANY, events);
  }

  /**
   * Appends all events or none, if their one stream is in the expected state.
   *
   * @throws ProblemException with the code {@code events_conflict} if it is not
   * @throws UnknownOutcomeException if they may be stored: append the same objects again
   */
  public Appended append(Expect state, NewEvent... events) {
    Objects.requireNonNull(state, "state");
    return send(Internals.get().encodeAppend(state, List.of(events), codec));
  }

  Appended send(Map<String, Object> append) {
    NodeRequest request = NodeRequest.of("POST", "/v1/events:append", append);
    Backoff backoff = new Backoff(FIRST_PAUSE, transport.timeout());
    Response response = sendFirst(request);
    // A transaction may hold the stream for a moment.
    while (isPassingRefusal(response) && backoff.pause()) {
      Response again = transport.send(request.timeout(backoff.left()));
      response = response.mayHaveArrived() ? again.afterLostAttempt() : again;
    }
    // The node looks for the ids before it checks anything. So a refusal proves that no earlier
    // attempt was done, unless its reason may be over when that attempt arrives.
    if (isPassingRefusal(response) && response.mayHaveArrived()) {
      throw new UnknownOutcomeException(null, response.why());
    }
    JsonObject done = Internals.get().decode(response, "POST");
    Map<String, Long> versions = new HashMap<>();
    done.object(Wire.AppendedEvents.VERSIONS)
        .map()
        .forEach((stream, last) -> versions.put(stream, (Long) last));
    return new Appended(
        done.number(Wire.AppendedEvents.POSITION),
        Map.copyOf(versions),
        done.flag(Wire.AppendedEvents.REPEATED));
  }

  private Response sendFirst(NodeRequest request) {
    return mayFailFast ? transport.sendOrFailFast(request) : transport.send(request);
  }

  private static boolean isPassingRefusal(Response response) {
    return response.status() == 409 && response.problem() != null && response.mayPass();
  }

  /** The position of the last event, or 0 if there is none. */
  public long lastPosition() {
    // No event is so late.
    return get("/v1/events?limit=1&since_ms=" + Long.MAX_VALUE).number(Wire.EventPage.NEXT);
  }

  /** Is {@link #readStream(String, long)} from the first event on. */
  public Iterable<StoredEvent> readStream(String stream) {
    return readStream(stream, 1);
  }

  /**
   * The events of one stream, from a version on, that exist when an iteration begins. A stream that
   * does not exist has none. Each iteration reads pages as it needs them.
   */
  public Iterable<StoredEvent> readStream(String stream, long fromVersion) {
    String path = "/v1/streams/" + Transport.escape(stream) + "?limit=" + PAGE_EVENTS_MAX;
    return () ->
        new PageIterator() {
          private long from = fromVersion;
          private long last = Long.MAX_VALUE;

          @Override
          List<StoredEvent> nextPage() {
            if (from > last) {
              return null;
            }
            Response response = sendFirst(NodeRequest.of("GET", path + "&from=" + from, null));
            if (response.code().equals("no_such_stream")) {
              return null;
            }
            JsonObject page = Internals.get().decode(response, "GET");
            last =
                Math.min(last, page.object(Wire.StreamPage.STREAM).number(Wire.StreamState.LAST));
            from =
                page.get(Wire.StreamPage.NEXT) == null
                    ? last + 1
                    : page.number(Wire.StreamPage.NEXT);
            return eventsIn(page).stream().filter(event -> event.version() <= last).toList();
          }
        };
  }

  /** The matching events after a position that exist when an iteration begins, in their order. */
  public Iterable<StoredEvent> read(EventFilter filter, long afterPosition) {
    Objects.requireNonNull(filter, "filter");
    return () ->
        new PageIterator() {
          // Without a fixed end, the iteration would never end while others append.
          private final long last = lastPosition();
          private long after = afterPosition;

          @Override
          List<StoredEvent> nextPage() {
            if (after >= last) {
              return null;
            }
            Page page = page(filter, after, PAGE_EVENTS_MAX, Duration.ZERO);
            // A store that was put back from a copy may end sooner.
            after = page.next() > after ? page.next() : last;
            return page.events().stream().filter(event -> event.position() <= last).toList();
          }
        };
  }

  /**
   * As {@link #read}, without an end. The iterator waits for new events, also while the node is
   * away, and skips none. An interrupt ends it with an {@link UnreachableException}, and stays set.
   */
  public Iterable<StoredEvent> follow(EventFilter filter, long afterPosition) {
    Objects.requireNonNull(filter, "filter");
    return () ->
        new PageIterator() {
          private long after = afterPosition;

          @Override
          List<StoredEvent> nextPage() {
            Backoff backoff = new Backoff(FIRST_PAUSE, FOREVER);
            Response response;
            do {
              response = askForPage(filter, after, PAGE_EVENTS_MAX, FOLLOW_WAIT);
            } while (!response.isSuccess() && response.mayPass() && backoff.pause());
            Page page = pageIn(response, filter);
            after = Math.max(after, page.next());
            return page.events();
          }
        };
  }

  Page page(EventFilter filter, long after, int limit, Duration wait) {
    return pageIn(askForPage(filter, after, limit, wait), filter);
  }

  private Response askForPage(EventFilter filter, long after, int limit, Duration wait) {
    String path = "/v1/events?after=" + after + "&limit=" + limit;
    if (!wait.isZero()) {
      path += "&wait_ms=" + wait.toMillis();
    }
    if (!filter.prefix.isEmpty()) {
      path += "&prefix=" + URLEncoder.encode(filter.prefix, UTF_8);
    }
    if (!filter.query().isEmpty()) {
      // Unlike the lists `types` and `tags`, a query can have names with commas.
      path += "&query=" + URLEncoder.encode(Json.write(List.of(filter.query())), UTF_8);
    }
    return sendFirst(NodeRequest.of("GET", path, null).nodeTime(wait));
  }

  private Page pageIn(Response response, EventFilter filter) {
    JsonObject page = Internals.get().decode(response, "GET");
    List<StoredEvent> events =
        eventsIn(page).stream()
            .filter(event -> !filter.isOneStream || event.stream().equals(filter.prefix))
            .toList();
    return new Page(events, page.number(Wire.EventPage.NEXT));
  }

  private List<StoredEvent> eventsIn(JsonObject page) {
    return page.objects(Wire.EventPage.EVENTS).stream()
        .map(event -> new StoredEvent(event, codec))
        .toList();
  }

  private JsonObject get(String path) {
    return Internals.get().decode(sendFirst(NodeRequest.of("GET", path, null)), "GET");
  }
}
