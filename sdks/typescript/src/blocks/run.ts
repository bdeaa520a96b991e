/** One run of the application's block, up to the prepare: in the opener, or in a called service. */

import { Additions } from "./additions.js";
import { AbortedError, HandfastError, UnknownError, isConflict } from "../errors.js";
import { Calls, UnaccountedCall } from "../joining/calls.js";
import type { Member } from "./member.js";
import { Block, type Ending } from "../session/block.js";
import { type JoinTarget, targetOf } from "../session/joinable.js";
import { Session } from "../session/session.js";
import type { CalledTransaction, StartsSagas } from "./transaction.js";
import type * as wire from "../wire.js";

/** It must end with {@link end}. */
export class Run {
  readonly additions: Additions;
  /** What the hooks of ORMs will be told. */
  ending: Ending = "unknown";
  readonly #sessions = new Map<string, Session>();
  readonly #block = new Block();
  /** Most blocks call no service. */
  #calls: Calls | undefined;

  /** @param named The resource of each session that the transaction was opened with. */
  constructor(
    private readonly member: Member,
    private readonly named: ReadonlyMap<string, string> = new Map(),
  ) {
    this.additions = new Additions(member, this.#block, member.transport.strings);
  }

  /** Whether a block that has failed has certainly added nothing, also through its calls. */
  get isUntouched(): boolean {
    const { member, additions } = this;
    return member.joinedBranches.size === 0 && !additions.hasFailed && !this.#calls?.failure();
  }

  /** In the order of their joins. */
  get sessions(): Session[] {
    return [...this.#sessions.values()];
  }

  /** The methods that every block has. */
  calledTransaction(): CalledTransaction & StartsSagas {
    const calls = () => (this.#calls ??= new Calls(this.member, this.additions));
    return {
      gid: this.member.gid,
      join: (resource: string, pool: object, name: string = resource) =>
        this.additions.track(() => this.#join(name, resource, pool)) as Promise<never>,
      deliver: (name, resource, delivery) =>
        this.additions.add({ ...delivery, name, resource, kind: "deliver" }) as Promise<void>,
      startSaga: this.additions.startSaga.bind(this.additions),
      headers: () => calls().headers(),
      joined: (response) => calls().joined(response),
    };
  }

  /** Runs the block, and prepares its sessions. After any failure it aborts, and throws. */
  async prepare<T>(block: () => T | Promise<T>): Promise<T> {
    let value: T;
    try {
      // Awaited in the block's scope, because the queries of ORMs start only then.
      value = await this.#block.run(async () => await block());
      await this.additions.finish();
      this.#requireNamed();
    } catch (error) {
      // The error's text may hold the application's secrets, so the node gets none of it.
      throw await this.#abort("the application's block failed", error, true);
    }
    const unaccounted = this.#calls?.failure();
    if (unaccounted) throw await this.#abort(unaccounted.message, unaccounted, true);
    const { decider, commitsItself, beginLocally } = this.member;
    // If the node decides, it commits PostgreSQL too. Behind a pooler, the application's own commit
    // could queue behind the sessions that wait for its rows.
    const mayKeep = ({ pool }: Session): boolean =>
      decider !== undefined || (commitsItself && pool.dialect !== "postgres");
    const prepares = await Promise.allSettled(
      this.sessions.map((one) =>
        beginLocally || one.name === decider ? one.finish() : one.prepare(mayKeep(one)),
      ),
    );
    const refused = prepares.find((prepare) => prepare.status === "rejected");
    if (refused) throw await this.#abort("a session failed to prepare", refused.reason, false);
    const { lateWork } = this.additions;
    if (lateWork) throw await this.#abort("work went on after the block's end", lateWork, false);
    return value;
  }

  /** Runs the hooks for the outcome. */
  end(): Promise<void> | undefined {
    this.#calls?.end();
    return this.#block.end(this.ending);
  }

  /** Rolls back what is not prepared; the node does the rest. Returns what to throw. */
  async #abort(reason: string, error: unknown, isOwn: boolean): Promise<unknown> {
    const { member } = this;
    await this.additions.seal();
    const { sessions } = this;
    await Promise.all(sessions.map((session) => session.giveUp()));
    const hasConflict = isConflict(error) || sessions.some((session) => session.hasConflict);
    const isOfCall = error instanceof UnaccountedCall;
    const retryable = hasConflict || (isOfCall && error.retryable);
    // A block that has passed no response at all is more likely wrong than unlucky.
    const seen = await (isOfCall && this.#calls?.hasResponse
      ? member.abortForCall(reason, retryable)
      : member.abort(reason, retryable));
    // Before the prepare, the sessions are rolled back whatever the node says.
    if (isOwn || seen.outcome === "aborted") this.ending = "aborted";
    if (seen.outcome === "committed") {
      return member.unknown("somebody else committed it before its block was done", error);
    }
    // This run never asks for the commit, so the application's error holds without the node's word.
    const isOfThis = error instanceof UnknownError && error.gid === member.gid;
    // After a deadlock or the deadline, a driver knows only that its connection is gone; and after
    // a deadlock in a called service, the application knows only that the call has failed.
    const wasCutOff =
      seen.outcome === "aborted" &&
      (seen.code !== "caller_abort" || isOfCall || (seen.retryable && !hasConflict));
    if (isOwn && !isOfThis && (!wasCutOff || error instanceof AbortedError)) return error;
    if (seen.outcome === "aborted") return new AbortedError(seen.transaction, { cause: error });
    return member.unknown("the node did not confirm the abort", error);
  }

  #requireNamed(): void {
    const unused = [...this.named.keys()].find((name) => !this.#sessions.has(name));
    if (unused === undefined) return;
    const cure = "join it in the block, or remove it from `sessions`";
    throw new HandfastError(`the session \`${unused}\` was named, but never joined: ${cure}`);
  }

  async #join(name: string, resource: string, source: object): Promise<unknown> {
    const found = targetOf(source);
    const capture = (target: JoinTarget): [JoinTarget, Session] => {
      const session = this.#sessions.get(name) ?? this.#begin(name, resource, target);
      if (session.pool.core === target.pool.core && session.resource === resource) {
        return [target, session];
      }
      throw new TypeError(`\`${name}\` has joined with another pool: give this branch a name`);
    };
    const [target, session] =
      found instanceof Promise
        ? await this.#block.holdBackUntil(found.then(capture))
        : capture(found);
    const handle =
      session.handles.get(source) ??
      session.begun.then((borrowed) => target.handle(this.#block, borrowed));
    session.handles.set(source, handle);
    return await handle;
  }

  #begin(name: string, resource: string, { pool, level }: JoinTarget): Session {
    // First, so that the pool refuses the block's writes if the branch is refused.
    this.#block.capture(pool, async () => (await session.begun).shared);
    const isAsNamed = (this.named.get(name) ?? resource) === resource;
    const session: Session = new Session(name, resource, pool, level, {
      leased: isAsNamed ? this.member.leasedBegin?.(name, resource, pool.dialect) : undefined,
      local: this.member.beginLocally,
      add: () => this.#add(name, resource),
      onAddedBegun: () => this.member.noteAddedSessionBegun?.(session),
    });
    this.#sessions.set(name, session);
    this.additions.addConnection(session);
    return session;
  }

  #add(name: string, resource: string): Promise<wire.Session> {
    const named = this.named.get(name) ?? resource;
    if (named === resource) return this.member.addSession(name, resource);
    const cure = "join that resource, or give this branch another name";
    throw new TypeError(`\`sessions\` has \`${name}\` at \`${named}\`: ${cure}`);
  }
}
