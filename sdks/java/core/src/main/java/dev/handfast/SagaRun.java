package dev.handfast;

import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;

/**
 * Describes a run of a saga that the node has stored. It is immutable: each method returns a copy.
 */
public final class SagaRun extends Fields {
  final Map<String, String> headers;
  final String name;

  private SagaRun(String name, Map<String, String> headers, Map<String, Object> fields) {
    super(fields);
    this.name = name;
    this.headers = headers;
  }

  /** A run of the newest version of a saga. */
  public static SagaRun of(String name) {
    return new SagaRun(Objects.requireNonNull(name), Map.of(), Map.of());
  }

  /** Your name for the run. Without one, the client makes one. */
  public SagaRun gid(String gid) {
    return new SagaRun(name, headers, plus(Wire.RunSaga.GID, gid));
  }

  /** A name such as <code>ship-{{gid}}</code>. It is only for {@link Branch#start}. */
  public SagaRun gid(Template gid) {
    return new SagaRun(name, headers, plus(Wire.RunSaga.GID, gid));
  }

  /** The version of the saga. */
  public SagaRun version(int version) {
    return new SagaRun(name, headers, plus(Wire.RunSaga.VERSION, version));
  }

  /** The input. */
  public SagaRun input(Object input) {
    return new SagaRun(name, headers, plus(Wire.RunSaga.INPUT, input));
  }

  /** As {@link Request#label}. It replaces the definition's label of that name. */
  public SagaRun label(String name, String text) {
    return new SagaRun(this.name, headers, plusLabel(name, text));
  }

  /** The run exists at once, and stays queued for this time. */
  public SagaRun delay(Duration time) {
    return new SagaRun(name, headers, plus(Wire.RunSaga.DELAY_MS, time));
  }

  /** See {@link Request#ack}. */
  public SagaRun ack(String ack) {
    return new SagaRun(name, headers, plus(Wire.RunSaga.ACK, ack));
  }

  SagaRun withHeaders(Map<String, String> value) {
    return new SagaRun(name, value, fields);
  }

  SagaRun withoutInput() {
    Map<String, Object> others = new LinkedHashMap<>(fields);
    others.remove(Wire.RunSaga.INPUT);
    return new SagaRun(name, headers, others);
  }

  Call toStart() {
    if (!fields.containsKey(Wire.RunSaga.GID)) {
      throw new IllegalArgumentException(
          "the start of `" + name + "` needs a gid, which makes it happen once: use SagaRun.gid");
    } else if (fields.containsKey(Wire.RunSaga.ACK)) {
      throw new IllegalArgumentException("nothing waits for the started run: remove its `ack`");
    } else if (fields.containsKey(Wire.RunSaga.DELAY_MS)) {
      throw new IllegalArgumentException(
          "this start is a delivery, which has the delay: use Branch.start(name, run).delay(time)");
    }
    Call call = Call.of("START /" + name).body(fields);
    for (Map.Entry<String, String> header : headers.entrySet()) {
      call = call.header(header.getKey(), header.getValue());
    }
    return call;
  }

  String path() {
    return "/v1/sagas/" + Transport.escape(name) + ":run";
  }
}
