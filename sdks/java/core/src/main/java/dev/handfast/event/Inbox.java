package dev.handfast.event;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.Handfast;
import dev.handfast.NewEvent;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Sha256;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.Barrier;
import dev.handfast.internal.barrier.Settled;
import dev.handfast.service.Database;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLTransientConnectionException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;

/**
 * Handles each event once, behind the barrier. The emitted events are the barrier's stored answer,
 * so they commit with the work. If an event arrives again, they are appended again under the same
 * ids. The row and the ids are those of the other SDKs' participants.
 */
final class Inbox implements GroupWorker.Handler {
  private static final int EVENTS_MAX = 64;
  private static final int BYTES_MAX = 60_000;
  private static final int NAME_BYTES_MAX = 256;
  private static final int PROBE_SECONDS = 5;
  private static final List<String> EMITTED_FIELDS =
      List.of(Wire.NewEvent.STREAM, Wire.NewEvent.TYPE, Wire.NewEvent.DATA);

  private final EventStore store;
  private final String name;
  private final DataSource dataSource;
  private final Barrier barrier;
  private final GroupWorker.Reaction reaction;

  /** The handler has not run for lack of a connection, which is no fault of the event. */
  static final class DatabaseAwayException extends Exception {
    private static final long serialVersionUID = 1;

    DatabaseAwayException(SQLException cause) {
      super(cause);
    }
  }

  Inbox(Handfast client, String name, Database database, GroupWorker.Reaction reaction) {
    if (!name.matches("[\\w.:-]{1,64}")) {
      throw new IllegalArgumentException(
          "the group's name `" + name + "` must be 1 to 64 letters, digits and . _ - :");
    }
    this.store = EventStore.forConsumer(client);
    this.name = name;
    this.dataSource = database.dataSource();
    this.barrier = new Barrier(dataSource, client.codec());
    this.reaction = Objects.requireNonNull(reaction, "reaction");
  }

  @Override
  public void handle(StoredEvent event) throws Exception {
    String id = event.id().orElse(Long.toString(event.position()));
    // After a restore, another event can have this position, but not at the same time.
    String source =
        event.id().isPresent()
            ? event.metadataText("source").orElse("")
            : "stored:" + event.appendedAt().toEpochMilli();
    byte[] digest = Sha256.of(String.join("\0", name, source, id).getBytes(UTF_8));
    String gid = "event-" + HexFormat.of().formatHex(digest, 0, 16);
    Map<String, Object> cause =
        Map.of("causationid", id, "correlationid", event.metadataText("correlationid").orElse(id));
    AtomicBoolean hasBegun = new AtomicBoolean();
    Barrier.Work work =
        (connection, unused) -> {
          hasBegun.set(true);
          List<NewEvent> emitted = reaction.run(connection, event);
          return () -> new Settled(Settled.Verdict.DONE, encode(emitted, cause));
        };
    byte[] stored;
    try {
      stored = barrier.runOnce(gid, name, work);
    } catch (SQLException e) {
      boolean isAway = !hasBegun.get() && (isOfConnection(e) || !databaseResponds());
      throw isAway ? new DatabaseAwayException(e) : e;
    }
    append(gid, (List<?>) Json.parse(new String(stored, UTF_8)), cause);
  }

  /** These are a pool's timeout, a lost connection, a restart, and too many connections. */
  private static boolean isOfConnection(SQLException failure) {
    return failure instanceof SQLTransientConnectionException
        || String.valueOf(failure.getSQLState()).matches("08...|57P0[1-3]|53300");
  }

  /** Some pools, such as Druid, report an outage with neither a standard type nor a SQLSTATE. */
  private boolean databaseResponds() {
    try (Connection connection = dataSource.getConnection()) {
      return connection.isValid(PROBE_SECONDS);
    } catch (SQLException e) {
      return false;
    }
  }

  /** The order is that of the other SDKs' rows. */
  private static Map<String, Object> inOrder(Map<String, Object> event) {
    Map<String, Object> ordered = new LinkedHashMap<>();
    EMITTED_FIELDS.forEach(field -> ordered.put(field, event.get(field)));
    return ordered;
  }

  /** Refuses events that the node would refuse after the commit. */
  private byte[] encode(List<NewEvent> emitted, Map<String, Object> cause) {
    Objects.requireNonNull(emitted, "a participant has returned null: return List.of()");
    if (emitted.size() > EVENTS_MAX) {
      throw new IllegalArgumentException(
          emitted.size() + " events are emitted: emit at most " + EVENTS_MAX);
    }
    List<Map<String, Object>> events =
        emitted.stream().map(event -> Internals.get().encodeEvent(event, store.codec)).toList();
    for (Map<String, Object> event : events) {
      if (!EMITTED_FIELDS.containsAll(event.keySet())) {
        throw new IllegalArgumentException(
            "an emitted event has " + event.keySet() + ": give it only a stream, a type and data");
      }
      checkName((String) event.get(Wire.NewEvent.STREAM));
      checkName((String) event.get(Wire.NewEvent.TYPE));
    }
    byte[] json = Json.write(events.stream().map(Inbox::inOrder).toList()).getBytes(UTF_8);
    int size = json.length + Json.write(cause).getBytes(UTF_8).length;
    if (size > BYTES_MAX && !events.isEmpty()) {
      throw new IllegalArgumentException(
          "the events and the ids of their cause have "
              + size
              + " bytes: emit at most "
              + BYTES_MAX);
    }
    return json;
  }

  private static void checkName(String text) {
    if (text.isEmpty()
        || text.getBytes(UTF_8).length > NAME_BYTES_MAX
        || text.chars().anyMatch(Character::isISOControl)) {
      throw new IllegalArgumentException(
          "the stream and type of an event must be 1 to 256 bytes, without control characters");
    }
  }

  private void append(String gid, List<?> stored, Map<String, Object> cause) {
    Map<String, Object> metadata = new TreeMap<>(cause);
    metadata.put("source", name);
    List<Object> events = new ArrayList<>();
    for (Object each : stored) {
      Map<String, Object> event = new HashMap<>(JsonObject.of(each).map());
      event.put(Wire.NewEvent.ID, gid + "/" + events.size());
      event.put(Wire.NewEvent.METADATA, metadata);
      events.add(event);
    }
    if (!events.isEmpty()) {
      store.send(Map.of(Wire.AppendEvents.EVENTS, events));
    }
  }
}
