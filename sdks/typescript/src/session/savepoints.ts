/** The open savepoints of a connection that several borrowers share. */

import { LocalSettings } from "./local-settings.js";
import type { Scope } from "./scope.js";
import { type Trail, currentTrail, nextEpoch } from "./trail.js";

/** Who sends a statement: the borrower of the connection, and the code that calls it. */
export interface Sender {
  borrower: object;
  scope: Scope | undefined;
  trail: Trail;
  /** The epoch in which a callback has started that code, or 0. */
  callbackEpoch: number;
  /** The savepoints that the statement has opened. */
  opened: Savepoint[];
  /** The parameters of the statement. */
  values?: unknown;
}

/** A savepoint of the application, or one that stands for a transaction of an ORM. */
export class Savepoint {
  isOpen = true;
  /** Whether a rollback would also undo work that is not its own. */
  hasOtherWork = false;
  /** Whether code has added a branch while it was open, without having waited for it. */
  hasBranchOffTrail = false;
  /** Whether this transaction has asked for a lock. */
  hasLock = false;
  /** The transactions that may run at the same time, and neither inside it nor around it. */
  readonly interleaved = new Set<Savepoint>();
  readonly epoch = nextEpoch();
  #isKnownByTrail = false;
  readonly onRollback: (() => void)[] = [];
  readonly localSettings = new LocalSettings();
  /** `undefined` after the borrower has left it open: then it is everybody's. */
  borrower: object | undefined;
  /** The call of an ORM that it stands for, if that is known. */
  readonly call: Scope | undefined;

  /**
   * @param id The name at the database. Those of two borrowers could collide.
   * @param name The application's name; `undefined` for a transaction.
   */
  constructor(
    readonly id: string,
    readonly name: string | undefined,
    { borrower, scope }: Sender,
  ) {
    this.borrower = borrower;
    const fits = scope?.kind === "transaction" || (scope?.kind === "operation" && !name);
    this.call = fits && !scope.hasSavepoint ? scope : undefined;
    if (this.call) this.call.hasSavepoint = true;
  }

  /** Whether a rollback by this sender would drop the work of another task. */
  wouldLoseWork({ trail }: Sender): boolean {
    // If the sender has lost the trail too, then it says nothing about the branch.
    return this.hasOtherWork || (this.hasBranchOffTrail && trail.includes(this));
  }

  /** Notes a statement of this transaction. If that has lost the trail, the trail says nothing. */
  noteTrail({ trail }: Sender): void {
    this.#isKnownByTrail = !this.call && trail.includes(this);
  }

  /** Whether no call of an ORM holds its code, and the sender has not waited for its begin. */
  isOffTrail({ trail }: Sender): boolean {
    return this.#isKnownByTrail && !trail.includes(this);
  }

  /** Notes a later savepoint that may not be a part of this transaction. */
  interleaveWith(later: Savepoint): void {
    if (this.call || later.name !== undefined || later.call?.kind === "operation") return;
    this.interleaved.add(later);
    later.interleaved.add(this);
  }

  contains({ borrower, scope }: Sender): boolean {
    if (this.call) return scope?.isWithin(this.call) ?? false;
    return this.borrower === undefined || this.borrower === borrower;
  }
}

/** The savepoints in the order of their creation. It sends no statements. */
export class Savepoints {
  #stack: Savepoint[] = [];
  #count = 0;

  get hasTransaction(): boolean {
    return this.#stack.some(({ name }) => name === undefined);
  }

  /** Makes a savepoint, which counts from {@link push} on. */
  create(name: string | undefined, sender: Sender): Savepoint {
    this.#count += 1;
    return new Savepoint(`handfast_nested_${this.#count}`, name, sender);
  }

  push(savepoint: Savepoint, sender: Sender): void {
    for (const open of this.#stack) if (open.isOffTrail(sender)) open.interleaveWith(savepoint);
    this.#stack.push(savepoint);
  }

  /** The borrower's transaction, or the newest savepoint of this name that it can use. */
  find(name: string | undefined, borrower: object): Savepoint | undefined {
    const named = this.#stack.filter((one) => one.name === name);
    const own = named.findLast((one) => one.borrower === borrower);
    return own ?? (name === undefined ? undefined : named.at(-1));
  }

  /** Notes a statement. One that ends a savepoint is that savepoint's own, whoever sends it. */
  noteStatement(sender: Sender, ends?: Savepoint): void {
    const below = ends ? this.#stack.indexOf(ends) + 1 : 0;
    for (const one of this.#stack.slice(below)) one.hasOtherWork ||= !one.contains(sender);
  }

  /**
   * Notes a statement of a transaction. An inner one that is open shows that they are interleaved.
   * @returns Whether it and such a one have locks, which on one connection keep out neither.
   */
  noteLocks(own: Savepoint, takesLock: boolean): boolean {
    own.hasLock ||= takesLock;
    for (const later of this.othersAbove(own)) own.interleaveWith(later);
    for (const other of own.interleaved) if (!other.isOpen) own.interleaved.delete(other);
    return own.hasLock && [...own.interleaved].some(({ hasLock }) => hasLock);
  }

  /**
   * The savepoints around code that sends no statement. Where no call of an ORM is known, that is a
   * guess from the time, which does not hold for another task, or while other work is in progress.
   */
  around(scope: Scope | undefined, isBusy: boolean): Savepoint[] {
    const all = this.#stack.filter(({ call }) => !call || !scope || scope.isWithin(call));
    const guessed = all.filter(({ call }) => !call || !scope);
    const borrowers = new Set(guessed.flatMap(({ borrower }) => borrower ?? []));
    for (const one of guessed) {
      one.hasOtherWork ||= isBusy || borrowers.size > 1;
      one.hasBranchOffTrail ||= !currentTrail().includes(one);
    }
    return all;
  }

  /** The later savepoints of other borrowers, which a release at the database would end too. */
  othersAbove(savepoint: Savepoint): Savepoint[] {
    const above = this.#stack.slice(this.#stack.indexOf(savepoint) + 1);
    return above.filter(({ borrower }) => borrower && borrower !== savepoint.borrower);
  }

  /** Ends a savepoint and those inside it. */
  remove(savepoint: Savepoint): void {
    const others = this.othersAbove(savepoint);
    const ended = this.#stack.splice(this.#stack.indexOf(savepoint));
    for (const one of ended) one.isOpen = others.includes(one);
    this.#stack.push(...others);
  }

  /** Notes a rollback to a savepoint, which stays open. */
  rolledBack(savepoint: Savepoint): void {
    for (const one of this.#stack.splice(this.#stack.indexOf(savepoint) + 1)) one.isOpen = false;
    for (const undo of savepoint.onRollback.splice(0)) undo();
  }

  /** Notes that a borrower has returned the connection. */
  disown(borrower: object): void {
    for (const one of this.#stack) if (one.borrower === borrower) one.borrower = undefined;
  }
}
