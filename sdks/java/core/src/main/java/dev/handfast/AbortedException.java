package dev.handfast;

import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import java.util.Map;
import java.util.Optional;

/** A transaction has aborted. Its cause is the exception of the block, if there was one. */
public final class AbortedException extends HandfastException {
  private static final long serialVersionUID = 1;

  private final String gid;
  private final String code;
  private final String branch;
  private final String body;
  private final boolean retryable;

  AbortedException(String gid, JsonObject reason, boolean hasConflict, Throwable cause) {
    super(
        "transaction "
            + gid
            + " has aborted: "
            + describe(reason)
            + (cause == null ? "" : " (" + cause + ")"),
        cause);
    this.gid = gid;
    code = reason.text(Wire.AbortReason.CODE);
    branch = reason.get(Wire.AbortReason.BRANCH) instanceof String name ? name : null;
    body =
        reason.get(Wire.AbortReason.BODY) == null
            ? null
            : Json.write(reason.get(Wire.AbortReason.BODY));
    retryable = hasConflict || reason.flag(Wire.AbortReason.RETRYABLE);
  }

  /** For a block that did not run, because its gid had aborted before. */
  AbortedException(AbortedException earlier, String cure) {
    super(
        ProblemException.withCure(
            earlier.getMessage(),
            "This is the gid's earlier answer, and nothing ran again: " + cure),
        null);
    gid = earlier.gid;
    code = earlier.code;
    branch = earlier.branch;
    body = earlier.body;
    retryable = earlier.retryable;
  }

  /** The node's cure for `own_deadlock` speaks of branches, which a caller never declares. */
  private static String describe(JsonObject reason) {
    if (!reason.text(Wire.AbortReason.CODE).equals("own_deadlock")) {
      return ProblemException.withCure(
          reason.text(Wire.AbortReason.MESSAGE), reason.text(Wire.AbortReason.CURE));
    }
    return ProblemException.withCure(
        reason.text(Wire.AbortReason.MESSAGE) + " (`own_deadlock`)",
        "Put the statements that access this row or table into one branch. Each call to a service"
            + " has branches of its own, so do that work in one call.");
  }

  /** For an abort that is certain, although the node has not confirmed it. */
  static AbortedException unconfirmed(String gid, Throwable cause) {
    Map<String, Object> reason =
        Map.of(
            Wire.AbortReason.CODE,
            "caller_abort",
            Wire.AbortReason.MESSAGE,
            "the node will end it");
    return new AbortedException(gid, new JsonObject(reason), false, cause);
  }

  /** The name of the transaction. */
  public String gid() {
    return gid;
  }

  /** A stable code, such as {@code deadlock}, which the manual's list of errors explains. */
  public String code() {
    return code;
  }

  /** The branch that has caused the abort. */
  public Optional<String> branch() {
    return Optional.ofNullable(branch);
  }

  /** The response of the service that has refused, as JSON. */
  public Optional<String> body() {
    return Optional.ofNullable(body);
  }

  /** Whether the same work may succeed under a new gid. See {@link Handfast#retry}. */
  public boolean retryable() {
    return retryable;
  }
}
