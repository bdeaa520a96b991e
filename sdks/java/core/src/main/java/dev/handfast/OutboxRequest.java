package dev.handfast;

import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.SagaInternals;
import dev.handfast.internal.Wire;
import dev.handfast.saga.Saga;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Collectors;

/** A row of the outbox table, as {@link WithCommit#requests} reads it back. */
public abstract sealed class OutboxRequest {
  final JsonObject fields;
  final JsonCodec codec;

  private OutboxRequest(JsonObject fields, JsonCodec codec) {
    this.fields = fields;
    this.codec = codec;
  }

  static OutboxRequest parse(String text, JsonCodec codec) {
    JsonObject fields =
        Objects.requireNonNullElse(JsonObject.parse(text), new JsonObject(Map.of()));
    if (fields.get(OutboxEncoder.START) != null) {
      return new Start(fields, codec);
    } else if (fields.get(OutboxEncoder.SIGNAL) != null) {
      return new Signal(fields, codec);
    } else if (fields.get(OutboxEncoder.CANCEL) != null) {
      return new Cancel(fields, codec);
    } else if (fields.get(OutboxEncoder.DELIVER) != null) {
      return new Deliver(fields, codec);
    }
    throw new IllegalStateException(
        "a row of `handfast_outbox` is no JSON object with `start`, `signal`, `cancel` or"
            + " `deliver`");
  }

  /** The gid of the run or the delivery. It is empty if the node will make one. */
  public Optional<String> gid() {
    return findText(Wire.BeginTransaction.GID);
  }

  /** The whole request, with all its options. */
  public final String json() {
    return Json.write(fields.map());
  }

  @Override
  public final String toString() {
    return json();
  }

  final Optional<String> findText(String field) {
    return fields.get(field) instanceof String text ? Optional.of(text) : Optional.empty();
  }

  final <T> T convert(Object tree, Class<T> type) {
    return tree == null ? null : codec.read(Json.write(tree), type);
  }

  final Map<String, String> readLabels() {
    JsonObject labels = fields.object(Wire.BeginTransaction.LABELS);
    if (labels == null) {
      return Map.of();
    }
    return labels.map().keySet().stream()
        .collect(Collectors.toUnmodifiableMap(name -> name, labels::text));
  }

  final Optional<Duration> readDelay() {
    return fields.get(Wire.RunSaga.DELAY_MS) instanceof Long millis
        ? Optional.of(Duration.ofMillis(millis))
        : Optional.empty();
  }

  /** The start of a saga. */
  public static final class Start extends OutboxRequest {
    private Start(JsonObject fields, JsonCodec codec) {
      super(fields, codec);
    }

    /** The name of the saga. */
    public String saga() {
      return findText(OutboxEncoder.START).orElse("");
    }

    /** It is empty for the newest version. */
    public Optional<Integer> version() {
      return fields.get(Wire.RunSaga.VERSION) instanceof Long version
          ? Optional.of(Math.toIntExact(version))
          : Optional.empty();
    }

    /** The input, as this saga's functions get it. */
    public <I> I input(Saga<I> saga) {
      return SagaInternals.get().readInput(saga, codec, inputTree());
    }

    /** The input, as the client's codec reads it. */
    public <T> T input(Class<T> type) {
      return convert(inputTree(), type);
    }

    private Object inputTree() {
      return Objects.requireNonNullElse(fields.get(Wire.RunSaga.INPUT), Map.of());
    }

    /** The labels that the start gives, without those of the definition. */
    public Map<String, String> labels() {
      return readLabels();
    }

    /** The field {@code delay_ms}, which is the one that the SDK writes. */
    public Optional<Duration> delay() {
      return readDelay();
    }
  }

  /** A signal for a run. */
  public static final class Signal extends OutboxRequest {
    private Signal(JsonObject fields, JsonCodec codec) {
      super(fields, codec);
    }

    public String name() {
      return findText(OutboxEncoder.SIGNAL).orElse("");
    }

    /** Returns null if the signal has no data. */
    public <T> T data(Class<T> type) {
      return convert(fields.get(Wire.SendSignal.DATA), type);
    }
  }

  /** The cancellation of a run. */
  public static final class Cancel extends OutboxRequest {
    private Cancel(JsonObject fields, JsonCodec codec) {
      super(fields, codec);
    }

    @Override
    public Optional<String> gid() {
      return findText(OutboxEncoder.CANCEL);
    }

    public String reason() {
      return fields.text(Wire.AbortTransaction.REASON);
    }
  }

  /** The delivery of a message or a call. */
  public static final class Deliver extends OutboxRequest {
    private Deliver(JsonObject fields, JsonCodec codec) {
      super(fields, codec);
    }

    public String resource() {
      return findText(OutboxEncoder.DELIVER).orElse("");
    }

    /** The method and the path, such as {@code POST /mails}. It is empty for a message. */
    public Optional<String> route() {
      return findText(Wire.Branch.DO)
          .or(() -> findPart(Wire.Branch.DO, Wire.CallObject.CALL).map(String.class::cast));
    }

    /** The type of the message. It is empty for a call. */
    public Optional<String> messageType() {
      return findPart(Wire.Branch.MESSAGE, Wire.Message.TYPE).map(String.class::cast);
    }

    /** The data of the message, or the body of the call. Returns null if there is none. */
    public <T> T data(Class<T> type) {
      Optional<Object> tree =
          findPart(Wire.Branch.MESSAGE, Wire.Message.DATA)
              .or(() -> findPart(Wire.Branch.DO, Wire.CallObject.BODY));
      return convert(tree.orElse(null), type);
    }

    private Optional<Object> findPart(String field, String part) {
      return Optional.ofNullable(fields.object(field)).map(object -> object.get(part));
    }

    public Optional<String> orderKey() {
      return findText(Wire.Branch.ORDER_KEY);
    }

    /** The field {@code delay_ms}, which is the one that the SDK writes. */
    public Optional<Duration> delay() {
      return readDelay();
    }

    public Optional<Instant> until() {
      return findText(Wire.Branch.UNTIL).map(time -> OffsetDateTime.parse(time).toInstant());
    }

    public Map<String, String> labels() {
      return readLabels();
    }
  }
}
