package dev.handfast.internal;

import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;

/**
 * The run whose step runs on this thread. It becomes the parent of the sagas that the step starts,
 * and a bulk restart leaves those to it.
 */
public final class Parent {
  private static final ThreadLocal<String> GID = new ThreadLocal<>();

  private Parent() {}

  /** Runs the code as a step of the run with this gid, or as no step if that is null. */
  public static <T> T call(String gid, Callable<T> code) throws Exception {
    String outer = GID.get();
    GID.set(gid);
    try {
      return code.call();
    } finally {
      GID.set(outer);
    }
  }

  /** Returns null outside of a step. */
  public static String gid() {
    return GID.get();
  }

  /** Returns the headers of a start, with the parent if there is one. */
  public static Map<String, String> addTo(Map<String, String> headers) {
    if (gid() == null) {
      return headers;
    }
    Map<String, String> all = new HashMap<>(headers);
    all.put("Handfast-Parent", gid());
    return all;
  }
}
