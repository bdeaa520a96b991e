package dev.handfast;

/**
 * A request may or may not have taken effect. Do not report it as a failure, and do not repeat the
 * work under a new gid: repeat the same call, or use {@link Handfast#await}.
 *
 * <p>It has no cause, so that no framework finds a failure in it.
 */
public class UnknownOutcomeException extends RuntimeException {
  private static final long serialVersionUID = 1;

  private final String gid;
  final String why;

  /** The gid is null if the request does not run a transaction. */
  public UnknownOutcomeException(String gid, String why) {
    super(
        "the outcome of "
            + (gid == null ? "the request" : "transaction " + gid)
            + " is not known: "
            + why,
        null);
    this.gid = gid;
    this.why = why;
  }

  /** The name of the transaction, or null if the request does not run one. */
  public String gid() {
    return gid;
  }
}
