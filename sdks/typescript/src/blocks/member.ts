/** The requests that the opener of a transaction and a called service have in common. */

import { Backoff } from "../link/backoff.js";
import { type UnknownError, messageOf } from "../errors.js";
import { type Outcome, outcomeOf, pathOf, unknown } from "../client/outcome.js";
import type { RunOptions } from "../request.js";
import type { LeasedBegin, LocalBegin, Session } from "../session/session.js";
import type { Call, CallOptions, Trace, Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

/** A command that decides a transaction. */
export type Verb = "commit" | "abort";

/** One run of the application's code in an open transaction, as the node sees it. */
export abstract class Member {
  /** Known once the transaction is open. */
  gid = "";
  /** The branches that this run or the services it has called may have added with the ticket. */
  readonly joinedBranches = new Set<string>();
  /** Whether its sessions at MariaDB and MySQL keep their connections, and commit there. */
  abstract readonly commitsItself: boolean;
  /** Set in the test mode, where no session is prepared. */
  readonly beginLocally?: LocalBegin;

  constructor(
    readonly transport: Transport,
    protected readonly options: RunOptions,
  ) {}

  /** Adds a branch as it is. For a step or wait, waits until it is done, and returns its output. */
  abstract add(branch: wire.Branch): Promise<unknown>;

  /** Adds a session branch, and returns its statements. */
  abstract addSession(name: string, resource: string): Promise<wire.Session>;

  /** Learns that the statements from {@link addSession} have worked. */
  noteAddedSessionBegun?(session: Session): void;

  /** How a session begins without a request, if it can. */
  leasedBegin?(name: string, resource: string, dialect: string): LeasedBegin | undefined;

  /** The name of the session that is not prepared, because its commit is the decision. */
  get decider(): string | undefined {
    return undefined;
  }

  /** Has the node record a transaction that has begun without it. */
  open?(): Promise<void>;

  /** Asks for the abort. If the transaction is decided, returns that outcome. Never throws. */
  abstract abort(reason: string, retryable?: boolean): Promise<Outcome>;

  /** As {@link abort}, for a call that has not reported its branches. */
  abortForCall(reason: string, retryable: boolean): Promise<Outcome> {
    return this.abort(reason, retryable);
  }

  /** The value of `Handfast-Join` for this run's call with this number, counted from 1. */
  abstract joinHeader(callNumber: number): string;

  /** The trace that this run's calls continue. */
  trace(): Trace | undefined {
    return this.transport.trace(this.options);
  }

  /** An unknown outcome of this transaction. */
  unknown(why: string, cause?: unknown): UnknownError {
    return unknown(this.transport, this.gid, why, { cause });
  }

  protected post(path: string, body: unknown, ownMs: number, more?: CallOptions): Promise<Call> {
    const { timeoutMs, traceparent, tracestate } = this.options;
    const options = { body, ownMs, timeoutMs, traceparent, tracestate, direct: true, ...more };
    return this.transport.call("POST", path, options);
  }

  /** Sends a branch, and repeats that while the node does not know whether it is added. */
  protected async postBranch(branch: object, ownMs: number): Promise<Call> {
    const timeoutMs = this.options.timeoutMs ?? this.transport.timeoutMs;
    const backoff = new Backoff(20, 1000, ownMs + timeoutMs);
    for (let mayHaveArrived = false; ; mayHaveArrived = true) {
      const call = await this.post(`${pathOf(this.gid)}/branches`, branch, ownMs);
      call.mayHaveArrived ||= mayHaveArrived;
      if (call.answer?.status !== 202 || !(await backoff.wait())) return call;
    }
  }

  /** Sends a command that decides. Never throws; a refusal is the `cause` of an unknown outcome. */
  protected async decide(verb: Verb, body: object, ownMs: number): Promise<Outcome> {
    try {
      const call = await this.post(`${pathOf(this.gid)}:${verb}`, body, ownMs, { failFast: false });
      return outcomeOf(this.transport, this.gid, call);
    } catch (cause) {
      // The request had no effect, but the transaction exists, and its end is not known.
      return this.unknown(messageOf(cause), cause);
    }
  }
}

/** The statements in the response to a request that adds a session, if it has succeeded. */
export function statementsIn({ answer }: Call): wire.Session | undefined {
  const session = answer?.json as wire.Session | undefined;
  return answer?.status === 200 && Array.isArray(session?.begin) ? session : undefined;
}
