/** A transaction as a block of code: it commits when the block returns, and aborts if it throws. */

import { Additions } from "./additions.js";
import type { ConnectionOf, Pool } from "./database.js";
import { AbortedError, UnknownError } from "./errors.js";
import { Open } from "./open.js";
import { type Committed, type Finished, type Outcome, orThrow } from "./outcome.js";
import type { RunOptions } from "./request.js";
import { Block, type Ending } from "./session/block.js";
import { type Joinable, type Joined, targetOf } from "./session/joinable.js";
import { Session } from "./session/session.js";
import type { Branch, Strings } from "./strings.js";
import type { Transport } from "./transport.js";
import type * as wire from "./wire.js";

/** The settings of a block. */
export interface TransactionOptions extends RunOptions {
  /** The time in which the transaction must be decided; otherwise it aborts. Default 60000. */
  deadlineMs?: number;
  /** The time in which all branches must vote, after the block. Default 5000. */
  voteMs?: number;
  /** The values that calls can use as `{{input.field}}`. */
  input?: Record<string, unknown>;
  /** Locks that the transaction holds until it has ended everywhere. */
  locks?: string[];
  /** The transactions that ask for this have the effect of running one by one. */
  isolation?: "serializable";
  /** How long to wait for `locks`. Default 5000. */
  lockWaitMs?: number;
  /**
   * What to wait for after the block: the decision, or every branch's commit. By default, the
   * commits of the joined sessions, so that the caller reads its own writes.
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
}

/** One run of a block. */
class Run {
  readonly sessions = new Map<string, Session>();
  readonly block = new Block();
  readonly additions: Additions;

  constructor(
    private readonly open: Open,
    strings: Strings,
  ) {
    this.additions = new Additions(open, this.block, strings);
  }

  transaction(): Transaction {
    const add = (branch: Branch) => this.additions.add(branch);
    const put = (branch: Branch) => add(branch) as Promise<void>;
    return {
      gid: this.open.gid,
      join: (resource: string, pool: object, name: string = resource) =>
        this.additions.track(() => this.#join(name, resource, pool)) as Promise<never>,
      step: <T>(name: string, resource: string, step: object) =>
        add({ ...step, name, resource, kind: "step" }) as Promise<T>,
      wait: <T>(name: string, wait: Wait) => add({ ...wait, name, kind: "wait" }) as Promise<T>,
      sql: (name, resource, ...sql) => put({ name, resource, sql }),
      reserve: (name, resource, calls) => put({ ...calls, name, resource }),
      deliver: (name, resource, delivery) => put({ ...delivery, name, resource, kind: "deliver" }),
      events: (name, append) => put({ ...append, name, resource: "events" }),
      add,
    };
  }

  /** Rolls back what is not prepared; the node does the rest. */
  async abort(reason: string): Promise<Outcome> {
    await this.additions.seal();
    await Promise.all([...this.sessions.values()].map((session) => session.giveUp()));
    return this.open.abort(reason);
  }

  async #join(name: string, resource: string, source: object): Promise<unknown> {
    const found = targetOf(source);
    const target = found instanceof Promise ? await found : found;
    const session = this.sessions.get(name) ?? this.#begin(name, resource, target.pool);
    if (session.pool.core !== target.pool.core || session.resource !== resource) {
      throw new TypeError(`\`${name}\` has joined with another pool: give this branch a name`);
    }
    const handle =
      session.handles.get(source) ??
      session.begun.then((borrowed) => target.handle(this.block, borrowed));
    session.handles.set(source, handle);
    return handle;
  }

  #begin(name: string, resource: string, pool: Session["pool"]): Session {
    this.block.capture(pool, async () => (await session.begun).shared);
    const session: Session = new Session(resource, pool, () =>
      this.open.addSession(name, resource),
    );
    this.sessions.set(name, session);
    this.additions.connections.push(session);
    return session;
  }
}

/** What to throw after the block or a prepare has failed with `error`. */
function afterAbort(open: Open, seen: Outcome, error: unknown, isOwn: boolean): unknown {
  if (seen.outcome === "committed") {
    return open.unknown("somebody else committed it before its block was done", error);
  }
  // This run never asks for the commit, so the application's error holds without the node's word.
  const isOfThis = error instanceof UnknownError && error.gid === open.gid;
  // After a deadlock or the deadline, a driver knows only that its connection is gone.
  const wasCutOff = seen.outcome === "aborted" && seen.code !== "caller_abort";
  if (isOwn && !isOfThis && (!wasCutOff || error instanceof AbortedError)) return error;
  if (seen.outcome === "unknown") return open.unknown("the node did not confirm the abort", error);
  return new AbortedError(seen.transaction, { cause: error });
}

/** Waits until the databases show the sessions' work. The commit holds even if that takes long. */
async function visible(open: Open, committed: Committed, names: string[]): Promise<void> {
  const isApplied = ({ transaction }: Outcome): boolean =>
    transaction?.state !== "committing" ||
    (transaction.branches ?? []).every(
      ({ name, state }) => !names.includes(name) || state === "finished" || state === "stuck",
    );
  if (!isApplied(committed)) await open.poll(0, isApplied);
}

/** See `Handfast.transaction`. */
export async function runBlock<T>(
  transport: Transport,
  gid: string | undefined,
  block: (tx: Transaction) => T | Promise<T>,
  options: TransactionOptions,
): Promise<Finished<T>> {
  const { input, locks, ack, isolation } = options;
  const times = { deadline_ms: options.deadlineMs, timeout_ms: options.voteMs };
  const request = { gid, input, locks, ack, isolation, lock_wait_ms: options.lockWaitMs, ...times };
  const open = new Open(transport, request, options);
  const earlier = await open.begin();
  if (earlier) return earlier;
  const run = new Run(open, transport.strings);
  let ending: Ending = "unknown";
  const abort = async (reason: string, error: unknown, isOwn: boolean): Promise<unknown> => {
    const seen = await run.abort(reason);
    // Before the prepare, the sessions are rolled back whatever the node says.
    if (isOwn || seen.outcome === "aborted") ending = "aborted";
    return afterAbort(open, seen, error, isOwn);
  };
  try {
    let value: T;
    try {
      // Awaited in the block's scope, because the queries of ORMs start only then.
      value = await run.block.run(async () => await block(run.transaction()));
      await run.additions.finish();
    } catch (error) {
      // The error's text may hold the application's secrets, so the node gets none of it.
      throw await abort("the application's block failed", error, true);
    }
    const prepares = await Promise.allSettled([...run.sessions.values()].map((s) => s.prepare()));
    const refused = prepares.find((prepare) => prepare.status === "rejected");
    if (refused) throw await abort("a session failed to prepare", refused.reason, false);
    const seen = await open.commit();
    ending = seen.outcome;
    const committed = orThrow(seen);
    if (ack === undefined) await visible(open, committed, [...run.sessions.keys()]);
    return Object.assign(committed, { ran: true as const, value });
  } finally {
    await run.block.end(ending);
  }
}
