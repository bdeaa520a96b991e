/** The branches that a block adds, and what a rollback to a savepoint means for them. */

import { setImmediate } from "node:timers";

import { Decimal, parseJson, stringifyJson } from "../json.js";
import type { Member } from "./member.js";
import { exactBranch } from "../request.js";
import type { AnySaga } from "../sagas/saga.js";
import { type SagaStart, type StartFields, startInBlock } from "../sagas/start-branch.js";
import type { Block } from "../session/block.js";
import { watchLoadedDrivers } from "../session/driver-classes.js";
import type { Savepoint } from "../session/savepoints.js";
import type { Scope } from "../session/scope.js";
import { followTrails } from "../session/trail.js";
import type { Branch, Strings } from "../fields/strings.js";
import type * as wire from "../wire.js";

const ENDED = "the transaction has ended: add branches inside its block";

/** A connection that the block works on. */
export interface BlockConnection {
  savepointsAround(scope: Scope | undefined): Savepoint[];
  /** Waits for the statements that were not awaited, and then for a turn of the event loop. */
  onIdle(listener: () => void): void;
  /** Told of each statement that it refuses after `seal`. */
  onLateWork: ((error: Error) => void) | undefined;
  /** Ends the application's use of it. Statements that it has sent run first. */
  seal(): Promise<unknown> | undefined;
}

/** The calls of one block. If any of them fails, the transaction must abort. */
export class Additions {
  /** The refusal of the first call or statement that came after the block had ended. */
  lateWork: Error | undefined;
  readonly #connections: BlockConnection[] = [];
  readonly #pending = new Set<Promise<unknown>>();
  /** The node cannot take a branch back, so one that is added in a savepoint waits here. */
  readonly #held = new Map<wire.Branch, Savepoint[]>();
  #sending: Promise<unknown> | undefined;
  #failure: { error: unknown } | undefined;
  #isOver = false;
  #unnamedStarts = 0;
  #onLateWork: (() => void) | undefined;
  #stopTrails: (() => void) | undefined;

  constructor(
    private readonly member: Member,
    readonly block: Block,
    private readonly strings: Strings,
  ) {
    block.takesBranches = block.refusesWrites = true;
    watchLoadedDrivers();
  }

  /** Whether a call has failed, or has come too late. */
  get hasFailed(): boolean {
    return this.#failure !== undefined || this.lateWork !== undefined;
  }

  /** Adds a connection that the block works on. The block must then reach {@link seal}. */
  addConnection(connection: BlockConnection): void {
    this.#connections.push(connection);
    connection.onLateWork = (error) => void this.#noteLateWork(error);
    this.#stopTrails ??= followTrails();
  }

  /** Calls `listener` once, as soon as there is {@link lateWork}. */
  onLateWork(listener: () => void): void {
    if (this.lateWork) listener();
    else this.#onLateWork = listener;
  }

  /** Runs a call of the block, and remembers its failure. */
  track(call: () => Promise<unknown>): Promise<unknown> {
    if (this.#isOver) return Promise.reject(this.#noteLateWork(new Error(ENDED)));
    const result = call();
    const forget = (): boolean => this.#pending.delete(settled);
    const settled = result.then(forget, (error: unknown) => {
      this.#failure ??= { error };
      forget();
    });
    this.#pending.add(settled);
    return result;
  }

  /** As {@link track}, for a call that does not wait. */
  trackNow<T>(call: () => T): T {
    if (this.#isOver) throw this.#noteLateWork(new Error(ENDED));
    try {
      return call();
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    }
  }

  /** Makes the transaction abort if a savepoint around the running code is rolled back. */
  forbidRollback(work: string, savepoints = this.#savepointsAround()): void {
    const undone = `${work} ran in a savepoint that was rolled back`;
    const cure = "only an abort undoes it, so run it before or after the savepoint";
    for (const { onRollback } of savepoints) {
      onRollback.push(() => (this.#failure ??= { error: new Error(`${undone}: ${cure}`) }));
    }
  }

  /** Adds a branch, unless a savepoint around this call is rolled back. */
  add(branch: Branch): Promise<unknown> {
    return this.track(() => this.#add(branch, this.#savepointsAround()));
  }

  /** See `Transaction.startSaga`. */
  startSaga(
    saga: AnySaga | string,
    run: SagaStart,
    fields: StartFields & { name?: string } = {},
  ): Promise<void> {
    return this.track(async () => {
      const name = fields.name ?? `start-${++this.#unnamedStarts}`;
      // If the call is not awaited, its savepoint can end while the input is being checked.
      const savepoints = this.#savepointsAround();
      let isRolledBack = false;
      for (const { onRollback } of savepoints) onRollback.push(() => (isRolledBack = true));
      const branch = await startInBlock(this.member.transport, saga, run, { ...fields, name });
      if (!isRolledBack || branch.when === "aborted") await this.#add(branch, savepoints);
    }) as Promise<void>;
  }

  /** Completes the work of a block that has returned. Throws the first failure of any call. */
  async finish(): Promise<void> {
    do {
      await Promise.all(this.#pending);
      // Work that was not awaited belongs to the block, for as long as it goes on without a pause.
      await Promise.resolve();
      await this.#idle();
      if (!this.#failure && this.block.beforeCommit.length > 0) await this.block.runBeforeCommit();
    } while (this.#pending.size > 0);
    // Only where there is work, because each `await` runs all promise hooks of the process.
    const sealing = this.#sealNow();
    if (sealing) await sealing;
    if (this.#failure) throw this.#failure.error;
    const sending = this.#send(() => true);
    if (sending) await sending;
  }

  /** Waits for the calls and statements that the block did not await, and refuses further ones. */
  async seal(): Promise<void> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
    await this.#sealNow();
  }

  #sealNow(): Promise<unknown> | undefined {
    this.#isOver = true;
    this.block.takesBranches = this.block.refusesWrites = false;
    this.#stopTrails?.();
    this.#stopTrails = undefined;
    const busy = this.#connections.map((one) => one.seal()).filter((one) => one !== undefined);
    return busy.length > 0 ? Promise.all(busy) : undefined;
  }

  #idle(): Promise<void> {
    return new Promise((resolve) => {
      let left = this.#connections.length;
      if (left === 0) setImmediate(resolve);
      for (const one of this.#connections) one.onIdle(() => --left === 0 && resolve());
    });
  }

  #noteLateWork(error: Error): Error {
    if (!this.#isOver || this.lateWork) return error;
    this.lateWork = error;
    this.#onLateWork?.();
    return error;
  }

  async #add(given: Branch, savepoints: Savepoint[]): Promise<unknown> {
    // A copy, because the application may change its objects after the call.
    const text = stringifyJson(exactBranch(this.strings.branch(given)));
    const branch = parseJson(text, keepDigits) as wire.Branch;
    const runsNow = branch.kind === "step" || branch.kind === "wait";
    // A message for an abort cannot wait, because the node takes no branch after the abort.
    const canWait = !runsNow && branch.when !== "aborted";
    if (canWait && savepoints.length > 0) return this.#hold(branch, savepoints);
    if (branch.kind === "step") this.forbidRollback(`the step \`${branch.name}\``, savepoints);
    await this.#send((around) => !around.some(({ isOpen }) => isOpen));
    return this.member.add(branch);
  }

  #savepointsAround(): Savepoint[] {
    const scope = this.block.callerScope;
    return this.#connections.flatMap((one) => one.savepointsAround(scope));
  }

  #hold(branch: wire.Branch, savepoints: Savepoint[]): null {
    this.#held.set(branch, savepoints);
    for (const { onRollback } of savepoints) onRollback.push(() => this.#held.delete(branch));
    return null;
  }

  /** Keeps the order, because `after` and `order_key` depend on it. */
  #send(isDue: (savepoints: Savepoint[]) => boolean): Promise<unknown> | undefined {
    for (const [branch, savepoints] of this.#held) {
      if (!isDue(savepoints)) continue;
      this.#held.delete(branch);
      this.#sending = Promise.resolve(this.#sending).then(() => this.member.add(branch));
    }
    return this.#sending;
  }
}

function keepDigits(text: string): number | Decimal {
  return String(Number(text)) === text ? Number(text) : new Decimal(text);
}
