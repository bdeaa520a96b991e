package dev.handfast.internal;

import dev.handfast.Handfast;
import dev.handfast.ProblemException;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.UnreachableException;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Optional;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** Repeats the first requests of a worker, a consumer or a registration while the node is down. */
public final class NodeWait<T> {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final Duration FIRST_PAUSE = Duration.ofMillis(100);
  private static final Duration FOREVER = Duration.ofDays(100 * 366);

  private final String subject;
  private final Supplier<T> requests;
  private boolean hasLogged;

  /** The subject, such as {@code the worker}, begins the message in the log. */
  public NodeWait(String subject, Supplier<T> requests) {
    this.subject = subject;
    this.requests = requests;
  }

  /** For requests with retries of their own, which would hold up a start or a stop. */
  public static <T> NodeWait<T> afterProbe(Handfast client, String subject, Supplier<T> requests) {
    return new NodeWait<>(
        subject,
        () -> {
          var probe = NodeRequest.of("GET", "/healthz", null).timeout(Transport.ONE_ROUND);
          Response response = Internals.get().transport(client).send(probe);
          // A proxy may refuse this path, and pass the others.
          if (response.status() == 0 || response.status() >= 500) {
            throw Internals.get().failureOf(response);
          }
          return requests.get();
        });
  }

  /** Returns nothing if the node is down or busy, and throws its refusal. */
  public Optional<T> tryOnce() {
    try {
      return Optional.of(requests.get());
    } catch (UnreachableException | UnknownOutcomeException | ProblemException e) {
      if (e instanceof ProblemException it && it.status() < 500 && it.status() != 429) {
        throw e;
      } else if (!hasLogged) {
        hasLogged = true;
        LOG.log(Level.WARNING, subject + " waits for the node: " + e.getMessage());
      }
      return Optional.empty();
    }
  }

  /** Repeats {@link #tryOnce}. Returns nothing if a stop or an interrupt comes first. */
  public Optional<T> await(BooleanSupplier isStopping) {
    Backoff backoff = new Backoff(FIRST_PAUSE, FOREVER);
    while (!isStopping.getAsBoolean() && !Interrupts.isSet()) {
      Optional<T> result = tryOnce();
      if (result.isPresent()) {
        return result;
      }
      backoff.pause();
    }
    return Optional.empty();
  }
}
