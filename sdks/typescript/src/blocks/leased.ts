/** A block under a leased gid. The node hears of it only when it needs the node, or has ended. */

import { createHash } from "node:crypto";

import { AbortedError, isConflict } from "../errors.js";
import { Open } from "./open.js";
import { Committed, type Outcome, outcomeOf, pathOf } from "../client/outcome.js";
import type { RunOptions } from "../request.js";
import type { LeasedName, Template, Values } from "../session/lease.js";
import type { LeasedBegin, Session } from "../session/session.js";
import type { TransactionRequest } from "../fields/strings.js";
import type { Call, CallOptions, Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

const SESSIONS_MAX = 10;
/** The node judges any other name of a branch, before the block can commit under it. */
const PLAIN_NAME = /^[\w-]{1,64}$/;

/**
 * - `leased`: the node has not heard of the block.
 * - `opening`: `:open` is due, or was refused. No further session begins under the lease.
 * - `open`: the node has the block. If that is in doubt, the block can only abort.
 * - `deciding`: the first database may have committed, so the second must not be rolled back.
 * - `ended`: the outcome is known.
 */
type BlockState = "leased" | "opening" | "open" | "deciding" | "ended";

/** The ways to commit in `docs/reference/session-leases.md`. */
type CommitPath = "open" | "leased" | "database";

/** A session that has begun under the lease. */
interface Begun {
  name: string;
  resource: string;
  id: string;
  template: Template;
}

/** Whether the database has certainly not committed: a conflict, a constraint or a trigger. */
function isRefusal(error: unknown): boolean {
  const { code, severity } = (error ?? {}) as { code?: unknown; severity?: unknown };
  return isConflict(error) || (severity !== undefined && /^(22|23|P0)\w{3}$/.test(String(code)));
}

/** Once it is opened, it goes on as any open transaction. */
export class Leased extends Open {
  readonly #name: LeasedName;
  /** By their indexes. */
  readonly #begun: Begun[] = [];
  /** Begins and the opening take turns, so that the node is told exactly those that have begun. */
  #lastTurn: Promise<unknown> | undefined;
  #state: BlockState = "leased";
  #openRequest: Promise<void> = Promise.resolve();
  /** The name of the session whose leased begin has failed. */
  #failedSession: string | undefined;

  constructor(
    transport: Transport,
    request: TransactionRequest,
    options: RunOptions,
    name: LeasedName,
  ) {
    super(transport, request, options, name.lease);
    this.#name = name;
    this.gid = name.lease.gidPrefix + name.number;
  }

  override async add(branch: wire.Branch): Promise<unknown> {
    await this.open();
    return super.add(branch);
  }

  override async addSession(name: string, resource: string): Promise<wire.Session> {
    await this.open();
    return super.addSession(name, resource);
  }

  /** Only now is the lease suspect. With a wrong pool, each block would otherwise take a new one. */
  override noteAddedSessionBegun(session: Session): void {
    if (session.name === this.#failedSession) this.#name.lease.drop();
    super.noteAddedSessionBegun(session);
  }

  override leasedBegin(name: string, resource: string, dialect: string): LeasedBegin | undefined {
    const template = this.#name.lease.templates.get(resource);
    const isLeased = this.#state === "leased" && template?.database === dialect;
    if (!isLeased || (name !== resource && !PLAIN_NAME.test(name))) return undefined;
    return (begin) =>
      this.#inTurn(async () => {
        if (this.#state !== "leased" || this.#begun.length === SESSIONS_MAX) return false;
        const statements = template.session(this.#values(template, this.#begun.length));
        try {
          await begin(statements);
        } catch {
          this.#failedSession = name;
          // At once, so that no other session takes this index.
          this.open().catch(() => undefined);
          return false;
        }
        this.#begun.push({ name, resource, id: statements.id, template });
        this.hasWrites = true;
        return true;
      });
  }

  override get decider(): string | undefined {
    return this.#path() === "database" ? this.#begun[0]?.name : undefined;
  }

  override open(): Promise<void> {
    if (this.#state === "leased") {
      this.#state = "opening";
      this.#openRequest = this.#inTurn(() => this.#sendOpen());
    }
    return this.#openRequest;
  }

  /** A header cannot wait for the node, so the ticket is derived as the node derives it. */
  override joinHeader(callNumber: number): string {
    const digest = createHash("sha256").update(`${this.gid}/${this.owner}`).digest("hex");
    return `${this.gid}/${digest.slice(0, 32)}/call${callNumber}`;
  }

  override async commit(sessions: readonly Session[]): Promise<Outcome> {
    const { decider } = this;
    const first = sessions.find(({ name }) => name === decider);
    const second = sessions.find((session) => session !== first);
    const seen = await (first ? this.#commitInDatabase(first, second) : super.commit(sessions));
    return this.#endIfKnown(seen);
  }

  override async abort(reason: string, retryable?: boolean): Promise<Outcome> {
    return this.#endIfKnown(await super.abort(reason, retryable));
  }

  protected override leasedWork(): wire.LeasedWork | undefined {
    if (this.#state === "open" || this.#state === "ended") return undefined;
    const { lease, deadline } = this.#name;
    return {
      secret: lease.secret,
      deadline,
      sessions: this.#begun.map(({ name, resource }) => ({ name, resource, kind: "session" })),
      is_decide_sent: this.#state === "deciding" || undefined,
    };
  }

  protected override async post(
    path: string,
    body: unknown,
    ownMs: number,
    more?: CallOptions,
  ): Promise<Call> {
    const call = await super.post(path, body, ownMs, more);
    const { status = 503, problem } = call.answer ?? {};
    const { leased } = body as { leased?: wire.LeasedWork };
    if (leased && status >= 400 && !problem?.transaction) this.#name.lease.drop();
    return call;
  }

  #path(): CommitPath {
    if (this.#state === "opening" || this.#state === "open") return "open";
    return this.#begun.length <= 2 && this.#begun[0]?.template.decide ? "database" : "leased";
  }

  #endIfKnown(seen: Outcome): Outcome {
    if (seen.outcome !== "unknown") this.#state = "ended";
    return seen;
  }

  async #sendOpen(): Promise<void> {
    const body = { owner: this.owner, leased: this.leasedWork() };
    const call = await this.post(`${pathOf(this.gid)}:open`, body, 0, { failFast: false });
    const seen = outcomeOf(this.transport, this.gid, call);
    this.#state = "open";
    if (seen.outcome !== "unknown" || !seen.transaction?.join) throw this.notOpen(seen);
  }

  /** The second session, if any, is prepared. Never throws. */
  async #commitInDatabase(first: Session, second: Session | undefined): Promise<Outcome> {
    const { resource, template } = this.#begun[0] as Begun;
    let isDecided = false;
    this.#state = "deciding";
    try {
      await first.commit(template.decide?.(this.#values(template, 0)));
      isDecided = true;
      if (second) await second.commit();
    } catch (error) {
      const isRefused = !isDecided && isRefusal(error);
      if (isRefused) this.#state = "leased";
      else if (!isDecided) this.#name.lease.drop();
      await second?.giveUp();
      return this.#afterFailure(error, isRefused);
    }
    this.#name.lease.reports.add(resource, this.#name.number);
    const branches = this.#begun.map(({ name, resource, id }): wire.BranchView => {
      return { name, resource, id, session: true, state: "finished" };
    });
    const { gid } = this;
    return new Committed(gid, { gid, outcome: "committed", state: "committed", branches });
  }

  /** Unless the database has refused, only the node can find out whether it has committed. */
  async #afterFailure(cause: unknown, isRefused: boolean): Promise<Outcome> {
    const seen = await (isRefused
      ? this.abort("a session failed to commit", isConflict(cause))
      : this.commitAtNode({ ack: "applied", mayHaveCommitted: true }));
    if (seen.outcome === "aborted") return new AbortedError(seen.transaction, { cause });
    if (isRefused) return this.unknown("the node did not confirm the abort", cause);
    if (seen.outcome === "committed") return seen;
    return this.unknown("neither a database nor the node has confirmed the commit", cause);
  }

  #values({ letter }: Template, index: number): Values {
    const [first, second] = this.#begun;
    return {
      number: String(this.#name.number),
      deadline: String(this.#name.deadline),
      first: first?.template.letter ?? letter,
      index: String(index),
      second: second?.template.letter ?? "",
    };
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#lastTurn ? this.#lastTurn.then(work, work) : work();
    this.#lastTurn = result;
    return result;
  }
}
