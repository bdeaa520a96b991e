/**
 * Nested transactions share a connection, so neither their locks nor their local settings keep them
 * apart. Therefore one waits for the other, unless it may be a part of the other.
 */

import { warn } from "../log.js";
import type { Savepoint, Sender } from "./savepoints.js";
import type { Scope } from "./scope.js";

const LONG_WAIT_MS = 10_000;
const LONG_WAIT =
  "a nested transaction keeps another task's transaction waiting, since they share a connection. " +
  "If it awaits that task, as through a shared promise of a cache or a loader, neither can end: " +
  "await that promise before you begin the transaction";

/** The time of one nested transaction, from its request to its end. */
export class Turn {
  /** Only from then on can its code start another transaction. */
  hasBegun = false;
  /** The newest transaction that may be a part of this one. */
  lastInner: Turn | undefined;
  savepoint: Savepoint | undefined;
  readonly ended: Promise<void>;
  end!: () => void;

  /** @param call The innermost call of an ORM that is known to hold all its code. */
  constructor(readonly call: Scope | undefined) {
    this.ended = new Promise((resolve) => (this.end = resolve));
  }

  /** Whether the sender is a task beside it, as two query runners of TypeORM can be. */
  isBeside(sender: Sender): boolean {
    const { scope, callbackEpoch } = sender;
    if (!this.savepoint?.isOffTrail(sender) || !scope || scope.isDetached) return false;
    // Its own code may have set the timer, or opened the stream.
    return callbackEpoch < this.savepoint.epoch;
  }
}

/** The nested transactions of one connection that are open or wait. */
export class Turns {
  readonly #root = new Turn(undefined);
  readonly #unended = new Set<Turn>();
  #stallTimer: NodeJS.Timeout | undefined;

  /** Whether a transaction is open, and another has not begun yet. */
  get hasWaiter(): boolean {
    return new Set([...this.#unended].map(({ hasBegun }) => hasBegun)).size > 1;
  }

  /** The turn for a `BEGIN` of this sender, and the end that it must wait for. */
  take(sender: Sender): [Turn, Promise<void> | undefined] {
    const { scope } = sender;
    // An open transaction may be awaiting a single request of another task.
    const isRequest = scope?.kind === "tick";
    // An open transaction may be awaiting a queue's job, but the jobs take turns with each other.
    const mayCause = (call: Scope) =>
      !scope || isRequest || scope.isWithin(call) || (scope.isDetached && !call.isDetached);
    const mayEnclose = (turn: Turn) =>
      turn.hasBegun && (!turn.call || mayCause(turn.call)) && !turn.isBeside(sender);
    const outer = [...this.#unended].findLast(mayEnclose) ?? this.#root;
    const isOwnCall =
      isRequest || scope?.kind === "span" || (scope?.kind === "transaction" && !scope.hasSavepoint);
    const [turn, previous] = [new Turn(isOwnCall ? scope : outer.call), outer.lastInner];
    this.#unended.add((outer.lastInner = turn));
    if (this.isUnended(previous)) this.#watchForStall();
    return [turn, this.isUnended(previous) ? previous.ended : undefined];
  }

  isUnended(turn: Turn | undefined): turn is Turn {
    return turn !== undefined && this.#unended.has(turn);
  }

  end(turn: Turn): void {
    this.#unended.delete(turn);
    turn.end();
    if (this.#unended.size > 1) return void this.#stallTimer?.refresh();
    clearTimeout(this.#stallTimer);
    this.#stallTimer = undefined;
  }

  /** A stall lasts until the deadline, whose error may come too late to name the cause. */
  #watchForStall(): void {
    this.#stallTimer ??= setTimeout(() => {
      if (this.hasWaiter) warn("HANDFAST_NESTED_WAIT", LONG_WAIT);
    }, LONG_WAIT_MS).unref();
  }

  endAll(): void {
    for (const turn of this.#unended) this.end(turn);
  }
}
