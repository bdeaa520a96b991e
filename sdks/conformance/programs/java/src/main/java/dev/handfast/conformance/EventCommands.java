package dev.handfast.conformance;

import dev.handfast.Cut;
import dev.handfast.NewEvent;
import dev.handfast.event.ConsumerGroup;
import dev.handfast.event.EventFilter;
import dev.handfast.event.EventStore;
import dev.handfast.event.GroupWorker;
import dev.handfast.event.ReadModel;
import dev.handfast.event.StoredEvent;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.service.Database;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

/** The commands of the part {@code events}. */
final class EventCommands {
  private EventCommands() {}

  static NewEvent event(String stream, JsonObject fields) {
    NewEvent event = NewEvent.of(stream, fields.text("type"));
    event = fields.get("id") instanceof String id ? event.id(id) : event;
    return fields.get("data") == null ? event : event.data(fields.get("data"));
  }

  static Object append(Command command) {
    JsonObject fields = command.fields();
    NewEvent[] events =
        fields.objects("events").stream()
            .map(event -> event(fields.text("stream"), event))
            .toArray(NewEvent[]::new);
    new EventStore(command.client()).append(events);
    return Map.of("appended", true);
  }

  private static EventFilter streamOf(Command command) {
    return EventFilter.all().stream(command.fields().text("stream"));
  }

  static Object follow(Command command) {
    Iterator<StoredEvent> events =
        new EventStore(command.client()).follow(streamOf(command), 0).iterator();
    List<Object> data = new ArrayList<>();
    while (data.size() < command.fields().number("count")) {
      data.add(events.next().data(Object.class));
      command.stop("event");
    }
    return Map.of("data", data);
  }

  static Object consume(Command command) {
    JsonObject fields = command.fields();
    Set<Long> tried = ConcurrentHashMap.newKeySet();
    Set<Long> handled = ConcurrentHashMap.newKeySet();
    List<Object> data = new CopyOnWriteArrayList<>();
    CompletableFuture<Void> enough = new CompletableFuture<>();
    GroupWorker.Handler handler =
        event -> {
          if (tried.add(event.position()) && fields.flag("fail_once")) {
            throw new OwnError();
          } else if (handled.add(event.position())) {
            data.add(event.data(Object.class));
          }
          if (data.size() == fields.number("count")) {
            enough.complete(null);
          }
        };
    ConsumerGroup group = ConsumerGroup.existing(fields.text("group"));
    try (GroupWorker worker = GroupWorker.of(command.client(), group, handler).start()) {
      CompletableFuture.anyOf(enough, worker.ended()).join();
    }
    return Map.of("data", data);
  }

  static Object project(Command command) throws SQLException {
    ReadModel model =
        ReadModel.of(
            command.client(),
            command.fields().text("name"),
            streamOf(command),
            Database.of(command.pool()),
            (connection, event) -> {
              Pools.execute(connection, List.of(dataOf(event).text("sql")));
              command.stop("applied");
            });
    // Once the last event exists, catching up commits it.
    for (StoredEvent event : new EventStore(command.client()).follow(streamOf(command), 0)) {
      if (dataOf(event).number("n") == command.fields().number("until")) {
        break;
      }
    }
    model.catchUp();
    return Map.of("done", true);
  }

  private static JsonObject dataOf(StoredEvent event) {
    return JsonObject.parse(Json.write(event.data(Object.class)));
  }

  static Object cut(Command command) throws SQLException {
    List<JsonObject> joins = command.fields().objects("joins");
    List<String> resources = new ArrayList<>(List.of("events"));
    joins.forEach(join -> resources.add(join.text("resource")));
    try (Cut cut = command.client().cut(resources.toArray(String[]::new))) {
      command.stop("taken");
      List<Long> values = new ArrayList<>();
      for (JsonObject join : joins) {
        Connection connection = cut.join(join.text("resource"), Pools.at(join.text("database")));
        for (String query : join.texts("sql")) {
          try (Statement statement = connection.createStatement();
              ResultSet rows = statement.executeQuery(query)) {
            rows.next();
            values.add(rows.getLong(1));
          }
        }
      }
      if (command.fields().flag("fail")) {
        throw new OwnError();
      }
      return Map.of("values", values, "position", cut.position());
    }
  }
}
