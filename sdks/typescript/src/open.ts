/** The requests of one run of an open transaction. */

import { ProblemError, type UnknownError, messageOf } from "./errors.js";
import {
  type Finished,
  type Outcome,
  orThrow,
  outcomeOf,
  outputOf,
  pathOf,
  pollBegun,
  unknown,
} from "./outcome.js";
import {
  type RunOptions,
  decisionMs,
  exactRequest,
  sendNamed,
  stepMs,
  votesMs,
} from "./request.js";
import type { TransactionRequest } from "./strings.js";
import type { Call, Transport } from "./transport.js";
import type * as wire from "./wire.js";

/** Whether the branch is as far as its caller waits for: a step is done, another one is added. */
function reached(seen: Outcome, { name, kind }: wire.Branch): wire.BranchView | undefined {
  const named = (wanted: string) => seen.transaction?.branches?.find((one) => one.name === wanted);
  const view = named(name);
  // The turn of a step behind a branch that prepares comes after the commit request.
  const isLater = view?.after?.some((other) => (named(other)?.kind ?? "prepare") === "prepare");
  const isPassed = !!view?.skipped || !!view?.refusal;
  const isDone = view?.state === "done" || view?.state === "resolved" || isPassed;
  return (kind !== "step" && kind !== "wait") || isLater || isDone ? view : undefined;
}

/** An open transaction that only this run works on. */
export class Open {
  /** Known after {@link begin}. */
  gid = "";
  readonly #request: wire.BeginTransaction;

  constructor(
    private readonly transport: Transport,
    request: TransactionRequest,
    private readonly options: RunOptions,
  ) {
    // With its own owner, a retry of this run is the same request, and another run is refused.
    const owned = { ...request, open: true, owner: crypto.randomUUID() };
    this.#request = exactRequest(owned, transport.strings);
  }

  /** Opens the transaction. If another run has, waits for that run, and returns its commit. */
  async begin(): Promise<Finished<never> | undefined> {
    const { gid, call } = await sendNamed(this.transport, this.#request.gid, (named) =>
      this.#post("/v1/transactions", { ...this.#request, gid: named }, decisionMs(this.#request)),
    );
    this.gid = gid;
    const isTaken = call.answer?.problem?.code === "other_content";
    const seen = isTaken ? await this.poll() : outcomeOf(this.transport, this.gid, call);
    if (!isTaken && seen.outcome === "unknown" && seen.transaction) return undefined;
    return Object.assign(orThrow(seen), { ran: false as const, value: undefined });
  }

  /** Adds a branch as it is. For a step or wait, waits until it is done, and returns its output. */
  async add(branch: wire.Branch): Promise<unknown> {
    const ownMs = stepMs(branch);
    const call = await this.#post(`${pathOf(this.gid)}/branches`, branch, ownMs);
    let seen = outcomeOf(this.transport, this.gid, call);
    const isEnough = (one: Outcome) => one.outcome !== "unknown" || !!reached(one, branch);
    if (!isEnough(seen) && seen.transaction) seen = await this.poll(ownMs, isEnough);
    // The transaction's deadline ends a wait, so only a silent node ends this one.
    while (!isEnough(seen) && seen.transaction?.waiting?.length) {
      seen = await this.poll(ownMs, isEnough);
    }
    const view = seen.outcome === "unknown" && reached(seen, branch);
    if (view) return outputOf(view);
    throw this.#notOpen(seen);
  }

  /** Adds a session branch, and returns its statements. */
  async addSession(name: string, resource: string): Promise<wire.Session> {
    const body: wire.SessionBranch = { name, resource, kind: "session" };
    const ownMs = votesMs(this.#request);
    const call = await this.#post(`${pathOf(this.gid)}/branches`, body, ownMs);
    const session = call.answer?.json as wire.Session | undefined;
    if (call.answer?.status === 200 && Array.isArray(session?.begin)) return session;
    throw this.#notOpen(outcomeOf(this.transport, this.gid, call));
  }

  /** Asks for the commit, and waits for the outcome. Never throws. */
  async commit(): Promise<Outcome> {
    const seen = await this.#decide("commit", "", votesMs(this.#request));
    if (seen.outcome !== "unknown") return seen;
    if (seen.transaction) return this.poll();
    if (!(seen.cause instanceof ProblemError)) return seen;
    // The node refused the request. Without an abort, rows would stay locked until the deadline.
    const aborted = await this.abort(`the commit was refused: ${seen.cause.code}`);
    return aborted.outcome === "committed"
      ? aborted
      : Object.assign(aborted, { cause: seen.cause });
  }

  /** Asks for the abort. If the transaction is decided, returns that outcome. Never throws. */
  async abort(reason: string): Promise<Outcome> {
    return this.#decide("abort", reason, 0);
  }

  /** Waits for the outcome, or for `isEnough`. Never throws. */
  poll(ownMs = 0, isEnough?: (outcome: Outcome) => boolean): Promise<Outcome> {
    const timeoutMs = ownMs + (this.options.timeoutMs ?? this.transport.timeoutMs);
    return pollBegun(this.transport, this.gid, { timeoutMs }, isEnough);
  }

  /** An unknown outcome of this transaction. */
  unknown(why: string, cause?: unknown): UnknownError {
    return unknown(this.transport, this.gid, why, { cause });
  }

  async #decide(verb: string, reason: string, ownMs: number): Promise<Outcome> {
    try {
      const call = await this.#post(`${pathOf(this.gid)}:${verb}`, { reason }, ownMs);
      return outcomeOf(this.transport, this.gid, call);
    } catch (cause) {
      // The request had no effect, but the transaction exists, and its end is not known.
      const isDecided = cause instanceof ProblemError && cause.code === "wrong_state";
      const seen = isDecided ? await pollBegun(this.transport, this.gid, { timeoutMs: 0 }) : null;
      return seen && seen.outcome !== "unknown" ? seen : this.unknown(messageOf(cause), cause);
    }
  }

  #notOpen(seen: Outcome): Error {
    if (seen.outcome !== "committed") return seen;
    return this.unknown("somebody else committed it before all its branches were added");
  }

  #post(path: string, body: unknown, ownMs: number): Promise<Call> {
    const { timeoutMs, traceparent, tracestate } = this.options;
    return this.transport.call("POST", path, { body, ownMs, timeoutMs, traceparent, tracestate });
  }
}
