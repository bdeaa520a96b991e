package dev.handfast.saga;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Descriptions;
import dev.handfast.internal.Wire;
import dev.handfast.service.ErrorDescriber;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;

/** Describes a function's exception for the node, which keeps only a short text. */
final class ExceptionReport {
  private static final int BYTES_MAX = 3000;
  private static final int TYPE_BYTES_MAX = 200;
  private static final int MESSAGE_BYTES_MAX = 800;
  private static final int CAUSES_SEEN_MAX = 32;
  private static final int EXCEPTIONS_SHOWN_MAX = 4;
  private static final String GAP = "\t...\n";

  private ExceptionReport() {}

  /** The reason is null unless the function was stopped. The describer may be null too. */
  static Map<String, Object> of(Throwable thrown, StopReason reason, ErrorDescriber describer) {
    String type = cut(thrown.getClass().getName(), TYPE_BYTES_MAX);
    String message =
        describer == null ? messageOf(thrown) : Descriptions.of(thrown, describer).orElse(null);
    if (message == null) {
      return fields(type, "", "");
    }
    if (reason != null) {
      String stop = "the function was stopped, because " + reason.explanation;
      message = message.isEmpty() ? stop : stop + ": " + message;
    }
    message = cut(message, MESSAGE_BYTES_MAX);
    int stackBytes = BYTES_MAX - bytesOf(type) - bytesOf(message);
    return fields(type, message, stackOf(thrown, stackBytes, describer == null));
  }

  private static Map<String, Object> fields(String type, String message, String stack) {
    return Map.of(
        Wire.WorkerException.TYPE,
        type,
        Wire.WorkerException.MESSAGE,
        message,
        Wire.WorkerException.STACK,
        stack);
  }

  /** A request to be called later is no error, and needs no stack. */
  static Map<String, Object> ofRetryLater(String message) {
    return fields("RetryLater", cut(message, MESSAGE_BYTES_MAX), "");
  }

  private static String messageOf(Throwable thrown) {
    try {
      return Objects.requireNonNullElse(thrown.getMessage(), "");
    } catch (RuntimeException e) {
      return "(its message cannot be read)";
    }
  }

  /** The exception and its causes share the bytes, so that a deep stack hides no cause. */
  private static String stackOf(Throwable thrown, int bytes, boolean hasMessages) {
    List<Throwable> chain =
        new ArrayList<>(
            Stream.iterate(thrown, Objects::nonNull, Throwable::getCause)
                .limit(CAUSES_SEEN_MAX)
                .toList());
    if (chain.size() > EXCEPTIONS_SHOWN_MAX) {
      chain.subList(EXCEPTIONS_SHOWN_MAX - 1, chain.size() - 1).clear();
    }
    StringBuilder stack = new StringBuilder();
    for (int at = 0; at < chain.size(); at++) {
      Throwable one = chain.get(at);
      int share = (bytes - bytesOf(stack.toString())) / (chain.size() - at);
      String cause =
          "Caused by: " + one.getClass().getName() + (hasMessages ? ": " + messageOf(one) : "");
      String heading = at == 0 ? "" : cut(cause, share / 2) + "\n";
      stack.append(heading).append(framesOf(one, share - bytesOf(heading)));
    }
    return stack.toString().stripTrailing();
  }

  /** Keeps both ends: a library throws at the top, and the function itself is at the bottom. */
  private static String framesOf(Throwable thrown, int bytes) {
    Deque<String> frames = new ArrayDeque<>();
    for (StackTraceElement frame : thrown.getStackTrace()) {
      if (frame.getClassName().equals(Cancellation.class.getName())) {
        break;
      }
      frames.add(cut("\tat " + frame, bytes) + "\n");
    }
    String ownFrame = "at " + Cancellation.class.getPackageName() + ".";
    while (frames.size() > 1 && frames.getLast().contains(ownFrame)) {
      frames.removeLast();
    }
    StringBuilder top = new StringBuilder();
    StringBuilder bottom = new StringBuilder();
    int left = bytes - GAP.length();
    for (boolean isTop = true; !frames.isEmpty(); isTop = !isTop) {
      String frame = isTop ? frames.removeFirst() : frames.removeLast();
      left -= bytesOf(frame);
      if (left < 0) {
        return top + GAP + bottom;
      } else if (isTop) {
        top.append(frame);
      } else {
        bottom.insert(0, frame);
      }
    }
    return top.append(bottom).toString();
  }

  private static int bytesOf(String text) {
    return text.getBytes(UTF_8).length;
  }

  /** Cuts between characters. Half a surrogate pair becomes a question mark. */
  private static String cut(String text, int bytesMax) {
    byte[] bytes = text.getBytes(UTF_8);
    int end = Math.min(bytes.length, bytesMax);
    while (end < bytes.length && (bytes[end] & 0xC0) == 0x80) {
      end--;
    }
    return new String(bytes, 0, end, UTF_8);
  }
}
