package dev.handfast.internal;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** Passes the durations of a client's steps and event handlers to a library for metrics. */
public final class Timings {
  private final List<Listener> listeners = new CopyOnWriteArrayList<>();

  /** The code that is measured. */
  public enum Kind {
    STEP,
    EVENT
  }

  /** Runs on the thread of the measured code. */
  public interface Listener {
    /** The tags are names and values in turn. */
    void record(Kind kind, long nanos, String[] tags);
  }

  public void add(Listener listener) {
    listeners.add(listener);
  }

  /** Reports the time since a reading of {@link System#nanoTime}. */
  public void record(Kind kind, long beganNanos, String... tags) {
    long nanos = System.nanoTime() - beganNanos;
    for (Listener listener : listeners) {
      try {
        listener.record(kind, nanos, tags);
      } catch (RuntimeException e) {
        // The work may have committed, so it must not look failed.
        System.getLogger("dev.handfast").log(System.Logger.Level.WARNING, "a meter has failed", e);
      }
    }
  }
}
