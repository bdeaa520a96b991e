package dev.handfast;

import dev.handfast.internal.Backoff;
import dev.handfast.internal.Wire;
import java.time.Duration;

/** The loop of {@link Handfast#retry}. */
final class Tries {
  // After so many tries of others, the latest one is looked up.
  private static final int SKIP_EVERY = 8;
  private static final Duration RETRIES_WITHIN = Duration.ofDays(1);

  private Tries() {}

  static Result run(Handfast client, Request request, int attempts, Block block) {
    if (!(request.fields.get(Wire.BeginTransaction.GID) instanceof String key) || attempts < 1) {
      throw new IllegalArgumentException(
          "retry needs a gid, such as an order's id, and 1 or more attempts");
    }
    Backoff backoff = new Backoff(Duration.ofMillis(20), RETRIES_WITHIN);
    int left = attempts;
    for (int number = 1; ; ) {
      Opener opener = new Opener(client, request.gid(Names.gidOfTry(key, number)));
      try {
        return client.runBlock(opener, block);
      } catch (AbortedException aborted) {
        // Two tries could commit if one were opened before the abort of the last is certain.
        if (!opener.isAborted()) {
          throw aborted;
        } else if (!opener.isTaken() && (!aborted.retryable() || --left == 0 || !backoff.pause())) {
          throw aborted;
        }
      }
      number++;
      if (opener.isTaken() && number % SKIP_EVERY == 0) {
        number = client.calls.latestTry(key, number);
      }
    }
  }
}
