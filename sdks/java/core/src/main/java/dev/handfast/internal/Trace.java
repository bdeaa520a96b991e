package dev.handfast.internal;

import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.regex.Pattern;

/** W3C Trace Context, as the headers of a request. */
public final class Trace {
  private static final ThreadLocal<Map<String, String>> CONTINUED = new ThreadLocal<>();
  private static final Pattern HEADER_VALUE = Pattern.compile("[ -~]{1,512}");

  private Trace() {}

  /** Ends what {@link #continuing} has begun. */
  public interface Scope extends AutoCloseable {
    @Override
    void close();
  }

  /** Makes this thread's requests continue a trace, unless the application has a current span. */
  public static Scope continuing(String traceparent, String tracestate) {
    Map<String, String> outer = CONTINUED.get();
    CONTINUED.set(headers(traceparent, tracestate));
    return outer == null ? CONTINUED::remove : () -> CONTINUED.set(outer);
  }

  /** Leaves out what cannot be sent: a bad trace must not fail a transaction. */
  public static Map<String, String> headers(String traceparent, String tracestate) {
    if (!isSendable(traceparent)) {
      return Map.of();
    }
    return isSendable(tracestate)
        ? Map.of("traceparent", traceparent, "tracestate", tracestate)
        : Map.of("traceparent", traceparent);
  }

  /** The application's current span, or else the trace that this thread continues. */
  static Map<String, String> current(Supplier<Map<String, String>> source) {
    Map<String, String> own = Objects.requireNonNullElse(source.get(), Map.of());
    own = headers(own.get("traceparent"), own.get("tracestate"));
    return own.isEmpty() ? Objects.requireNonNullElse(CONTINUED.get(), own) : own;
  }

  /** OpenTelemetry's current span, if the application has that library. */
  public static Supplier<Map<String, String>> detect() {
    return Internals.hasClass("io.opentelemetry.api.trace.Span") ? new CurrentSpan() : Map::of;
  }

  private static boolean isSendable(String value) {
    return value != null && HEADER_VALUE.matcher(value).matches();
  }
}
