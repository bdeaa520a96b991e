package dev.handfast.internal;

import dev.handfast.service.ErrorDescriber;
import java.lang.System.Logger.Level;
import java.util.Optional;

/** Runs the application's {@link ErrorDescriber}. */
public final class Descriptions {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final int CHARACTERS_MAX = 800;

  private Descriptions() {}

  /** Returns nothing if the describer fails. */
  public static Optional<String> of(Throwable thrown, ErrorDescriber describer) {
    try {
      return Optional.ofNullable(describer.describe(thrown)).map(Descriptions::shorten);
    } catch (Throwable e) {
      if (e instanceof InterruptedException) {
        Thread.currentThread().interrupt();
      }
      LOG.log(Level.ERROR, "describeError has failed", e);
      return Optional.empty();
    }
  }

  private static String shorten(String text) {
    int length = Math.min(text.codePointCount(0, text.length()), CHARACTERS_MAX);
    return text.substring(0, text.offsetByCodePoints(0, length));
  }
}
