package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.Receipt;
import dev.handfast.Result;
import dev.handfast.internal.Internals;
import java.time.Duration;
import java.util.List;
import java.util.Objects;

/** A run of a saga, which may not have ended yet. Any thread may use it. */
public final class Run {
  private static final Duration NO_LIMIT = Duration.ofDays(100 * 366);

  private final Handfast client;
  private final String gid;
  private final boolean mayAppearLater;
  private volatile Result result;

  Run(Handfast client, String gid, boolean mayAppearLater) {
    this.mayAppearLater = mayAppearLater;
    this.client = Objects.requireNonNull(client, "client");
    this.gid = Objects.requireNonNull(gid, "gid");
  }

  /** Gets a run again, also in another process. It does not contact the node. */
  public static Run of(Handfast client, String gid) {
    return new Run(client, gid, false);
  }

  public String gid() {
    return gid;
  }

  /** Waits as {@link #await(Duration)} does, without a limit. */
  public Result await() {
    return await(NO_LIMIT);
  }

  /**
   * Waits for the commit, also while the node is away. A run from {@link dev.handfast.WithCommit}
   * need not have appeared yet, and never does if its transaction has rolled back.
   *
   * @throws dev.handfast.AbortedException with a function's refusal or last exception
   * @throws dev.handfast.PausedException if the run waits for an operator
   * @throws dev.handfast.UnknownOutcomeException if the time is over first, or after an interrupt
   */
  public Result await(Duration within) {
    if (result == null) {
      result =
          mayAppearLater
              ? Internals.get().awaitPending(client, gid, within)
              : client.await(gid, within);
    }
    return result;
  }

  /** Waits for the commit, and returns {@link Result#output(Output)}. */
  public <O> O output(Output<O> branch) {
    return await().output(branch);
  }

  /** Waits for the commit, and returns {@link Result#outputs}. */
  public <O> List<O> outputs(Output<O> branch) {
    return await().outputs(branch);
  }

  /** See {@link Handfast#signal}. */
  public Receipt signal(String name, Object data) {
    return client.signal(gid, name, data);
  }

  /** See {@link Handfast#cancel}. */
  public void cancel() {
    cancel("the caller has cancelled it");
  }

  /** See {@link Handfast#cancel}. */
  public void cancel(String reason) {
    client.cancel(gid, reason);
  }

  @Override
  public String toString() {
    return "run " + gid;
  }
}
