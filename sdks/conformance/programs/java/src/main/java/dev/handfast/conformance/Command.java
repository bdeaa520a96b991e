package dev.handfast.conformance;

import dev.handfast.Branch;
import dev.handfast.Handfast;
import dev.handfast.Request;
import dev.handfast.internal.JsonObject;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;

/** One line of the input. */
record Command(JsonObject fields) {
  private static final List<String> CLIENT_OPTIONS =
      List.of(
          "token", "token_file", "timeout_ms", "traceparent", "start_without_node", "fail_fast");
  // Commands with the same settings share a client, as an application does.
  private static final Map<List<Object>, Handfast> CLIENTS = new HashMap<>();

  Handfast client() {
    List<Object> settings = CLIENT_OPTIONS.stream().map(fields::get).toList();
    return CLIENTS.computeIfAbsent(settings, unused -> builder().build());
  }

  Handfast.Builder builder() {
    Handfast.Builder builder = Handfast.builder(System.getenv("HANDFAST_URL"));
    builder.token(
        fields.get("token") instanceof String own ? own : System.getenv("HANDFAST_TOKEN"));
    if (fields.get("token_file") instanceof String file) {
      builder.tokenFile(Path.of(file));
    }
    if (fields.get("start_without_node") instanceof Boolean isOn) {
      builder.startWithoutNode(isOn);
    }
    builder.failFast(fields.flag("fail_fast"));
    builder.trace(() -> Map.of("traceparent", fields.text("traceparent")));
    return fields.get("timeout_ms") == null ? builder : builder.timeout(duration("timeout_ms"));
  }

  /** A request with the command's gid, if it has one. */
  Request request() {
    return fields.get("gid") instanceof String gid ? Request.of(gid) : Request.create();
  }

  Branches reader() {
    // Java's strings are always literal, so the program stands in for the other SDKs' option.
    return new Branches(!Boolean.FALSE.equals(fields.get("literal")));
  }

  Branch[] branches() {
    return fields.objects("branches").stream().map(reader()::branch).toArray(Branch[]::new);
  }

  Duration duration(String key) {
    return Duration.ofMillis(fields.number(key));
  }

  DataSource pool() {
    return Pools.at(fields.text("database"));
  }

  void stop(String at) {
    if (fields.texts("stops").contains(at)) {
      Main.write(Map.of("at", at));
      Main.readLine();
    }
  }
}
