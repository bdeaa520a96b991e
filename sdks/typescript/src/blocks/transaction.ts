/** A transaction as a block of code: it commits when the block returns, and aborts if it throws. */

import type { ConnectionOf, Pool } from "../database.js";
import type { CallResponse } from "../joining/calls.js";
import { warnOfUnknownOptions } from "../fields/keywords.js";
import { labelsOrNone } from "../fields/labels.js";
import { Leased } from "./leased.js";
import { Open } from "./open.js";
import { type Finished, orThrow } from "../client/outcome.js";
import type { RunOptions } from "../request.js";
import { Run } from "./run.js";
import type { AnySaga } from "../sagas/saga.js";
import type { Accepted } from "../sagas/schema.js";
import type { SagaStart, StartFields } from "../sagas/start-branch.js";
import type { Joinable, Joined } from "../session/joinable.js";
import { type LeasedName, SessionLeases } from "../session/lease.js";
import type { Branch } from "../fields/strings.js";
import { testMode } from "./test-mode.js";
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** The node's default deadline. */
const DEADLINE_MS = 60_000;
const LEASED_DEADLINE_MS_MIN = 4000;
const LEASED_DEADLINE_MS_MAX = 3_600_000;

/** The settings of a block. */
export interface TransactionOptions extends RunOptions {
  /** The time in which the transaction must be decided; otherwise it aborts. Default 60000. */
  deadlineMs?: number;
  /** The time in which all branches must vote, after the block. Default 5000. */
  voteMs?: number;
  /** The values that calls can use as `{{input.field}}`. */
  input?: Record<string, unknown>;
  /** Up to 8 texts by which lists and the search find the transaction. */
  labels?: Record<string, string>;
  /** Locks that the transaction holds until it has ended everywhere. */
  locks?: string[];
  /** The transactions that ask for this have the effect of running one by one. */
  isolation?: "serializable";
  /** How long to wait for `locks`. Default 5000. */
  lockWaitMs?: number;
  /**
   * The sessions that the block will join: their resources, or the resource of each name. This
   * saves a request for each. The transaction aborts if one of them is not joined.
   */
  sessions?: readonly string[] | Readonly<Record<string, string>>;
  /**
   * What to wait for after the block: the decision, or the commit of every branch that prepares.
   * By default the latter, if the block has written to a database, so that it reads its own writes.
   */
  ack?: wire.AckWhen;
}

type Fields<Required extends keyof Branch, Optional extends keyof Branch> = {
  [Field in Required]-?: Branch[Field];
} & Pick<Branch, Optional | "after" | "if">;
/** A duration in both forms: with a unit, such as `"10m"`, and in milliseconds. */
type Duration<Name extends string> = Name | `${Name}_ms`;
type Items = "for_each" | "at_once";
type Answers = "responses" | "on_refusal";
type Calls = "retry" | "undo_retry" | "absent_is_undone" | "fence" | "require" | Answers | Items;
type Local = "isolation" | Duration<"statement_timeout" | "lock_timeout">;
type Later = "poll" | Duration<"reply_within">;
type Step = Fields<"do", "undo" | "without_output" | Later | "no_return" | Calls | Local>;
type Wait = Fields<
  never,
  | "signal"
  | "signals"
  | "accept"
  | "unused"
  | "id"
  | "resource"
  | "undo"
  | "undo_retry"
  | Duration<"within" | "delay">
  | "on_timeout"
  | "until"
  | "require"
>;
type Delivery = "retry" | "order_key" | Duration<"delay"> | "until" | "responses" | "when" | Items;

/**
 * What a block adds branches with. Their fields are those of the HTTP API. If one of these calls
 * fails, the transaction aborts, even if the block catches the error. A branch that would run after
 * the block is dropped if a savepoint around its call is rolled back.
 */
export interface Transaction {
  readonly gid: string;
  /**
   * Joins a pool, or an ORM that uses one. From now on, all that the block does there commits with
   * the transaction: through the result, the ORM or the pool. `name` is that of the branch.
   */
  join<P extends Pool>(resource: string, pool: P, name?: string): Promise<ConnectionOf<P>>;
  /** Joins an ORM. The result is an EntityManager of TypeORM, or a client of the same type. */
  join<P extends Joinable>(resource: string, pool: P, name?: string): Promise<Joined<P>>;
  /**
   * Does a step now, and returns its output, whose type is not checked. An abort undoes it. At a
   * database, `do` and `undo` are `{ sql: […] }`, and at a broker `{ message: … }`.
   */
  step<T = unknown>(name: string, resource: string, step: Step): Promise<T>;
  /**
   * Waits now, at most until the deadline. Returns the data of its signal;
   * with `signals`, `{ signal, data }`.
   */
  wait<T = unknown>(name: string, wait: Wait): Promise<T>;
  /** Adds statements that the node runs after the block. */
  sql(name: string, resource: string, ...statements: wire.Statement[]): Promise<void>;
  /** Adds a reservation at a service, which is made after the block. */
  reserve(
    name: string,
    resource: string,
    calls: Fields<"try" | "confirm" | "cancel", Calls>,
  ): Promise<void>;
  /**
   * Adds a call or message that is sent after the commit, and repeated until it arrives. With
   * `when: "aborted"`, it is sent after an abort instead.
   */
  deliver(
    name: string,
    resource: string,
    delivery: Fields<"do", Delivery | Local> | Fields<"message", Delivery>,
  ): Promise<void>;
  /** Adds events that are appended to the node's event store with the commit. */
  events(name: string, append: Fields<"events", "expect" | "checks" | "fence">): Promise<void>;
  /** Adds any branch. Returns the output if it is a step. */
  add(branch: Branch): Promise<unknown>;
  /**
   * The headers for one call to another service, with which that service joins the transaction.
   * They hold a secret, so send them only to your own services, and do not log them.
   */
  headers(): Record<string, string>;
  /**
   * Notes the branches that a called service reports in its response, and returns the response.
   * The transaction commits only if each call has had a response with `Handfast-Joined`.
   *
   * @throws HandfastError if a successful response shows that the service has not joined.
   */
  joined<R extends CallResponse>(response: R): R;
}

/** What a called service can do in its caller's transaction. */
export type CalledTransaction = Pick<
  Transaction,
  "gid" | "join" | "deliver" | "headers" | "joined"
>;

/** What the `tx` of each block, and an outbox, can do besides: start a saga with the commit. */
export interface StartsSagas {
  startSaga: {
    /**
     * Starts a run of a stored saga shortly after the commit, and not after an abort. Its strings
     * are always text. The branch is named `start-1` and so on, unless `fields` has a name.
     */
    <S>(
      saga: AnySaga<S>,
      run: SagaStart<Accepted<S>>,
      fields?: StartFields & { name?: string },
    ): Promise<void>;
    /** The same by the saga's name. */
    (name: string, run: SagaStart, fields?: StartFields & { name?: string }): Promise<void>;
  };
}

/** One run of a block under one gid. */
export class Attempt {
  readonly open: Open;
  readonly #sessions: Record<string, string>;

  /** @param name It takes the place of `gid`, unless its lease lacks one of `sessions`. */
  constructor(
    transport: Transport,
    gid: string | undefined,
    options: TransactionOptions,
    name?: LeasedName,
  ) {
    const { input, locks, ack, isolation, sessions: named = {} } = options;
    const sessions = isList(named) ? Object.fromEntries(named.map((one) => [one, one])) : named;
    const request = {
      gid,
      input,
      locks,
      ack,
      isolation,
      sessions,
      joinable: true,
      labels: options.labels,
      deadline_ms: options.deadlineMs,
      timeout_ms: options.voteMs,
      lock_wait_ms: options.lockWaitMs,
    };
    const isLeased = name && Object.values(sessions).every((one) => name.lease.templates.has(one));
    this.open = isLeased
      ? new Leased(transport, request, options, name)
      : (testMode.recorder?.open(transport, request) ??
        new Open(transport, request, options, name?.lease));
    this.#sessions = sessions;
  }

  /** Returns only if the transaction has committed. */
  async run<T>(block: (tx: Transaction & StartsSagas) => T | Promise<T>): Promise<Finished<T>> {
    const earlier = this.open instanceof Leased ? undefined : await this.open.begin();
    if (earlier) return earlier;
    const run = new Run(this.open, new Map(Object.entries(this.#sessions)));
    try {
      const value = await run.prepare(() => block(transactionOf(run)));
      const seen = await this.open.commit(run.sessions);
      run.ending = seen.outcome;
      return Object.assign(orThrow(seen), { ran: true as const, value });
    } finally {
      const ending = run.end();
      if (ending) await ending;
    }
  }
}

/** See `Handfast.transaction`. */
export async function runTransaction<T>(
  transport: Transport,
  gid: string | undefined,
  block: (tx: Transaction & StartsSagas) => T | Promise<T>,
  options: TransactionOptions,
): Promise<Finished<T>> {
  if (typeof block !== "function") {
    throw new TypeError("the block is the second argument: give a gid or `undefined` before it");
  }
  warnOfUnknownOptions("transaction", options);
  if (gid !== undefined || !fitsLease(options) || testMode.recorder) {
    return await new Attempt(transport, gid, options).run(block);
  }
  const leases = SessionLeases.of(transport);
  const deadlineMs = options.deadlineMs ?? DEADLINE_MS;
  if (leases.needsBegin(deadlineMs)) {
    const attempt = new Attempt(transport, gid, options);
    const mustLease = await attempt.open.offerToLease();
    if (!mustLease) return await attempt.run(block);
  }
  const name = await leases.take(deadlineMs, options);
  return await new Attempt(transport, gid, options, name).run(block);
}

/** Whether the node needs to know none of these options before the block runs. */
function fitsLease(options: TransactionOptions): boolean {
  const { voteMs, input, locks, isolation, lockWaitMs, ack = "applied" } = options;
  if ((voteMs ?? input ?? locks ?? isolation ?? lockWaitMs) !== undefined) return false;
  if (labelsOrNone(options.labels)) return false;
  const deadlineMs = options.deadlineMs ?? DEADLINE_MS;
  const isInRange = deadlineMs >= LEASED_DEADLINE_MS_MIN && deadlineMs <= LEASED_DEADLINE_MS_MAX;
  return Number.isInteger(deadlineMs) && isInRange && ["applied", "decided"].includes(ack);
}

function isList(sessions: TransactionOptions["sessions"]): sessions is readonly string[] {
  return Array.isArray(sessions);
}

function transactionOf(run: Run): Transaction & StartsSagas {
  const add = (branch: Branch) => run.additions.add(branch);
  const put = (branch: Branch) => add(branch) as Promise<void>;
  // Spreading it would take longer than all the rest.
  const { gid, join, deliver, startSaga, headers, joined } = run.calledTransaction();
  return {
    gid,
    join,
    deliver,
    startSaga,
    headers,
    joined,
    step: <T>(name: string, resource: string, step: object) =>
      add({ ...step, name, resource, kind: "step" }) as Promise<T>,
    wait: <T>(name: string, wait: Wait) => add({ ...wait, name, kind: "wait" }) as Promise<T>,
    sql: (name, resource, ...sql) => put({ name, resource, sql }),
    reserve: (name, resource, calls) => put({ ...calls, name, resource }),
    events: (name, append) => put({ ...append, name, resource: "events" }),
    add,
  };
}
