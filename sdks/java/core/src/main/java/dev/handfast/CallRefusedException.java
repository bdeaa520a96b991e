package dev.handfast;

import dev.handfast.internal.Json;
import dev.handfast.internal.Wire;
import java.util.Map;

/**
 * A call cannot join its transaction: it has no valid ticket, is repeated, comes too late, or needs
 * a lock of its own transaction. Respond with its status and body, as {@code
 * application/problem+json}.
 */
public final class CallRefusedException extends HandfastException {
  private static final long serialVersionUID = 1;

  private final int status;
  private final String code;
  private final String body;

  CallRefusedException(int status, String code, String title, String detail) {
    super(title + ": " + detail, null);
    this.status = status;
    this.code = code;
    body =
        Json.write(
            Map.of(
                Wire.Problem.TYPE,
                "about:blank",
                Wire.Problem.STATUS,
                status,
                Wire.Problem.CODE,
                code,
                Wire.Problem.TITLE,
                title,
                Wire.Problem.DETAIL,
                detail));
  }

  /** The status of the response. */
  public int status() {
    return status;
  }

  /**
   * {@code bad_call}, {@code bad_ticket}, {@code repeated_call}, {@code late_call} or {@code
   * own_deadlock}.
   */
  public String code() {
    return code;
  }

  /** The body of the response. */
  public String body() {
    return body;
  }
}
