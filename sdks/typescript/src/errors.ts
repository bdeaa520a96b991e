/** The errors. A `HandfastError` is a known failure; an `UnknownError` is not one of them. */

import type * as wire from "./wire.js";

const CAUSES_MAX = 8;

/** A call failed, and the failure is certain. */
export class HandfastError extends Error {
  override name = "HandfastError";
}

/** A mistake in the use of the SDK. The message holds no data of the application. */
export class UsageError extends TypeError {}

/** No node could be reached, or a read got no response. Nothing has changed. */
export class UnreachableError extends HandfastError {
  override name = "UnreachableError";
}

/** Puts one full stop between the two, since a cause may or may not end with one. */
function withCure(cause: string, cure?: string | null): string {
  return cure ? `${cause.replace(/\.$/, "")}. ${cure}` : cause;
}

/** The node refused the request. */
export class ProblemError extends HandfastError {
  override name = "ProblemError";
  /** A stable code, explained in the manual's list of errors. */
  readonly code: string;
  /** The HTTP status. */
  readonly status: number;

  constructor(readonly problem: wire.Problem) {
    super(withCure(`${problem.title}: ${problem.detail}`, problem.cure));
    this.code = problem.code;
    this.status = problem.status;
  }
}

/** The run no longer waits for this signal or reply, or the delivery may have left. */
export class TooLateError extends ProblemError {
  override name = "TooLateError";
}

/** Whether this is a serialization failure or a deadlock, perhaps in the error of an ORM. */
export function isConflict(error: unknown, depth = 0): boolean {
  if (typeof error !== "object" || error === null || depth === CAUSES_MAX) return false;
  const { code, sqlState, errno, cause, driverError } = error as Record<string, unknown>;
  // PostgreSQL's codes; the states of MariaDB and MySQL, also in an XA branch; Prisma's code.
  const codes: unknown[] = ["40001", "40P01", "XA102", "P2034"];
  if (codes.includes(code) || codes.includes(sqlState)) return true;
  // MariaDB's serialization failure has no state of its own.
  if (errno === 1020 && sqlState !== undefined) return true;
  return isConflict(driverError ?? cause, depth + 1);
}

/** The transaction has aborted: nothing of it happens. */
export class AbortedError extends HandfastError {
  override name = "AbortedError";
  readonly outcome = "aborted";
  readonly gid: string;
  /** A stable code, explained in the manual's list of errors. */
  readonly code: string;
  /** The branch that caused the abort, if one did. */
  readonly branch: string | undefined;
  /** The response of the service, if a service refused. */
  readonly body: unknown;
  /** Whether the same work may succeed under a new gid. */
  readonly retryable: boolean;

  constructor(
    readonly transaction: wire.Transaction,
    options?: ErrorOptions,
  ) {
    const { gid, reason } = transaction;
    const why = withCure(reason?.message ?? "no reason is recorded", reason?.cure);
    super(`transaction ${gid} has aborted: ${why}`, options);
    this.gid = gid;
    this.code = reason?.code ?? "aborted";
    this.branch = reason?.branch ?? undefined;
    this.body = reason?.body;
    this.retryable = (reason?.retryable ?? false) || isConflict(options?.cause);
  }
}

/**
 * The request may or may not have taken effect. This is deliberately not a `HandfastError`: do not
 * report it as a failure, and do not repeat the work under a new gid.
 */
export class UnknownError extends Error {
  override name = "UnknownError";
  readonly outcome = "unknown";
  /** The transaction's gid, if the request concerns one. */
  readonly gid: string | undefined;
  /** The address at which to ask for the transaction's outcome. */
  readonly askAt: string | undefined;
  /** The undecided transaction, if the node returned it. */
  readonly transaction: wire.Transaction | undefined;

  constructor(
    why: string,
    about: { gid?: string; askAt?: string; transaction?: wire.Transaction; cause?: unknown } = {},
  ) {
    const subject = about.gid === undefined ? "the request" : `transaction ${about.gid}`;
    super(`the outcome of ${subject} is not known: ${why}`, about);
    this.gid = about.gid;
    this.askAt = about.askAt;
    this.transaction = about.transaction;
  }
}

/** A step has used up its retries, and the run waits for an operator. It may still commit. */
export class PausedError extends UnknownError {
  override name = "PausedError";
  declare readonly gid: string;
  /** The name of the paused step. */
  readonly step: string;
  /** The text of the step's last exception or response. */
  readonly exception: string;

  constructor(transaction: wire.Transaction, step: wire.BranchView, askAt?: string) {
    const { gid } = transaction;
    const exception = step.last_answer ?? "";
    const cure = `correct the cause, and run \`handfast tx retry ${gid}\``;
    super(`it is paused at \`${step.name}\` (${cure}): ${exception}`, { gid, askAt, transaction });
    this.step = step.name;
    this.exception = exception;
  }
}

const CANCEL_MESSAGES = {
  timeout: "the function has passed its timeout",
  aborted: "the run has aborted",
  lost: "the function has lost its lease",
  shutdown: "the worker is shutting down",
};

/** Why a function in a worker should stop. It is the `reason` of the function's `signal`. */
export class CancelledError extends Error {
  override name = "CancelledError";

  constructor(readonly reason: keyof typeof CANCEL_MESSAGES) {
    super(CANCEL_MESSAGES[reason] ?? reason);
  }
}

/** The message of anything that was thrown. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
