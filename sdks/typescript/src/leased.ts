/** A block under a leased gid. The node hears of it only when it needs the node, or has ended. */

import { createHash } from "node:crypto";

import { AbortedError, isConflict } from "./errors.js";
import { Open } from "./open.js";
import { Committed, type Outcome, outcomeOf, pathOf } from "./outcome.js";
import type { RunOptions } from "./request.js";
import { type LeasedName, SessionLeases, type Template, type Values } from "./session/lease.js";
import type { LeasedBegin, Session } from "./session/session.js";
import type { TransactionRequest } from "./strings.js";
import type { Call, CallOptions, Transport } from "./transport.js";
import type * as wire from "./wire.js";

const SESSIONS_MAX = 10;
/** The node judges any other name of a branch, before the block can commit under it. */
const PLAIN_NAME = /^[\w-]{1,64}$/;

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
  #opening: Promise<void> | undefined;
  /** Whether the node has opened it, or may have. */
  #isOpenSent = false;
  #isDecideSent = false;

  constructor(
    transport: Transport,
    request: TransactionRequest,
    options: RunOptions,
    name: LeasedName,
  ) {
    super(transport, request, options);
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

  override leasedBegin(name: string, resource: string, dialect: string): LeasedBegin | undefined {
    const template = this.#name.lease.templates.get(resource);
    const isLeased = !this.#opening && template?.database === dialect;
    if (!isLeased || (name !== resource && !PLAIN_NAME.test(name))) return undefined;
    return (begin) =>
      this.#inTurn(async () => {
        if (this.#opening || this.#begun.length === SESSIONS_MAX) return false;
        const statements = template.session(this.#values(template, this.#begun.length));
        try {
          await begin(statements);
        } catch {
          this.#dropLease();
          // At once, so that no other session takes this index.
          this.open().catch(() => undefined);
          return false;
        }
        this.#begun.push({ name, resource, id: statements.id, template });
        this.noteSession(resource);
        return true;
      });
  }

  override get decider(): string | undefined {
    const [first] = this.#begun;
    const decides = !this.#opening && this.#begun.length <= 2 && first?.template.decide;
    return decides ? first.name : undefined;
  }

  override open(): Promise<void> {
    return (this.#opening ??= this.#inTurn(() => this.#sendOpen()));
  }

  /** A header cannot wait for the node, so the ticket is derived as the node derives it. */
  override joinHeader(callNumber: number): string {
    const digest = createHash("sha256").update(`${this.gid}/${this.owner}`).digest("hex");
    return `${this.gid}/${digest.slice(0, 32)}/call${callNumber}`;
  }

  override commit(sessions: readonly Session[]): Promise<Outcome> {
    const { decider } = this;
    const first = sessions.find(({ name }) => name === decider);
    if (!first) return super.commit(sessions);
    const second = sessions.find((session) => session !== first);
    return this.#commitInDatabase(first, second);
  }

  protected override leasedWork(): wire.LeasedWork | undefined {
    if (this.#isOpenSent) return undefined;
    const { lease, deadline } = this.#name;
    return {
      secret: lease.secret,
      deadline,
      sessions: this.#begun.map(({ name, resource }) => ({ name, resource, kind: "session" })),
      is_decide_sent: this.#isDecideSent || undefined,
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
    const isRefused = !this.#isOpenSent && status >= 400 && !problem?.transaction;
    if (!call.answer || call.mayHaveArrived || isRefused) this.#dropLease();
    return call;
  }

  async #sendOpen(): Promise<void> {
    const body = { owner: this.owner, leased: this.leasedWork() };
    const call = await this.post(`${pathOf(this.gid)}:open`, body, 0);
    const seen = outcomeOf(this.transport, this.gid, call);
    this.#isOpenSent = true;
    if (seen.outcome !== "unknown" || !seen.transaction?.join) throw this.notOpen(seen);
  }

  /** The second session, if any, is prepared. Never throws. */
  async #commitInDatabase(first: Session, second: Session | undefined): Promise<Outcome> {
    const { resource, template } = this.#begun[0] as Begun;
    let isDecided = false;
    try {
      await first.commit(template.decide?.(this.#values(template, 0)));
      isDecided = true;
      if (second) await second.commit();
    } catch (error) {
      const isRefused = !isDecided && isRefusal(error);
      if (!isRefused) this.#dropLease();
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
    this.#isDecideSent = !isRefused;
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

  #dropLease(): void {
    SessionLeases.of(this.transport).drop(this.#name.lease);
  }
}
