/**
 * The connection of one transaction, as the application and its ORMs use it together. Their own
 * transactions become savepoints, and none of them can end the real one. It catches mistakes, not
 * attacks.
 */

import { setImmediate } from "node:timers";

import { UsageError, isConflict } from "../errors.js";
import { hiddenControl, mayBeAmbiguous, statementsOf } from "./backslashes.js";
import {
  CURE,
  type DriverConnection,
  type Loan,
  ROLLED_BACK,
  type Send,
} from "./drivers/driver.js";
import { LockedRows } from "../guesses/index.js";
import { JobQueue } from "./queue.js";
import { type Savepoint, Savepoints, type Sender } from "./savepoints.js";
import { type Scope, currentScope } from "./scope.js";
import type { Statement } from "./split.js";
import { type Control, LEVELS, controlOf, hidesStatements, takesLock } from "./statements.js";
import { type Opening, TableLocks } from "./table-locks.js";
import { currentCallbackEpoch, currentTrail, withTrail } from "./trail.js";
import { type Turn, Turns } from "./turns.js";

const ENDED =
  "the transaction has ended: await every statement inside its block, and start work that " +
  "continues after the block in `outsideTransaction`";
const OVERLAP =
  "a nested transaction or savepoint was rolled back while other work used the same database or " +
  "added a branch, which would be lost with it: run them one after another, and join the ORM, " +
  "not its pool";
const STALLED =
  "the connection was lost while a nested transaction waited for another to end: if the open one " +
  "awaits it, as through a shared promise, begin it from the open one's code, or run them one " +
  "after another";
const INTERLEAVED =
  "two nested transactions take locks at the same time, but share the block's connection, so " +
  "neither would wait and an update could be lost: end one before you begin the other";
const OVERWRITES =
  "a nested transaction could overwrite another task's change to a row that it has locked, " +
  "since they share a connection: run them one after another";
const WRITE_STALLED =
  "the transaction ended while a write waited for the locks of another task's nested transaction: " +
  "if that one awaits the write, send it from its own code, or run them one after another";
const UNFINISHED = "a nested transaction is still open: await it inside the block";
const ENDED_BY_STATEMENT =
  "a stored procedure or a prepared text has ended the transaction: remove its COMMIT, " +
  "ROLLBACK, START TRANSACTION or DDL";
/** PostgreSQL's code for every statement after the one that has failed. */
const IN_FAILED_TRANSACTION = "25P02";

function senderOf(borrower: Loan, values?: unknown): Sender {
  const [trail, callbackEpoch] = [currentTrail(), currentCallbackEpoch()];
  return { borrower, scope: currentScope(), trail, callbackEpoch, opened: [], values };
}

/** Each statement waits for the one before it, so that the savepoints are always known. */
export class SharedConnection {
  /** Whether a statement has met a deadlock or a serialization failure, even a caught one. */
  hasConflict = false;
  /** The isolation level that the SDK has given the transaction, if any. */
  level: string | undefined;
  /** Told of each statement that would have ended the transaction, or has come after its end. */
  onForbidden: ((error: Error) => void) | undefined;
  onLateWork: ((error: Error) => void) | undefined;
  readonly #savepoints = new Savepoints();
  #turns: Turns | undefined;
  /** Made for the first nested transaction. */
  #lockedRows: LockedRows | undefined;
  readonly #queue = new JobQueue(() => (this.#failure ? undefined : this.#lockedRows));
  #unfinishedStatements = 0;
  #acceptedStatements = 0;
  #isSealed = false;
  /** Why no more statements are accepted. The usual error is made late, because a stack is dear. */
  #refusal: Error | undefined;
  /** Why the transaction must not commit. */
  #failure: Error | undefined;
  /** The error that has left PostgreSQL's transaction failed. */
  #statementError: unknown;
  #tableLocks: TableLocks | undefined;

  constructor(readonly driver: DriverConnection) {}

  /** Why the transaction must not commit, such as a `ROLLBACK` of the application. */
  get failure(): Error | undefined {
    return this.#failure;
  }

  /** Tells how to repeat what the SDK has sent, before the application sends anything. */
  openedBy(...openings: Opening[]): void {
    if (this.driver.dialect !== "postgres" || openings.length === 0) return;
    this.#tableLocks = new TableLocks(this.driver, openings, (error) => (this.#failure = error));
  }

  /** A guarded connection for the application, which cannot return it to the pool. */
  join(): object {
    return this.driver.joined(this.#loan(false));
  }

  /** A guarded connection for code that asks the joined pool for one. */
  lend(): object {
    return this.driver.lent(this.#loan(true));
  }

  /** The open savepoints around code in this scope. */
  savepointsAround(scope: Scope | undefined): Savepoint[] {
    return this.#savepoints.around(scope, this.#unfinishedStatements > 0);
  }

  /** Waits for statements that were not awaited, and for those that follow them at once. */
  async idle(): Promise<void> {
    await Promise.resolve();
    await new Promise<void>((resolve) => this.onIdle(resolve));
  }

  /** As {@link idle}, without a promise. */
  onIdle(listener: () => void): void {
    const seen = this.#acceptedStatements;
    const check = () => (seen === this.#acceptedStatements ? listener() : this.onIdle(listener));
    if (this.#queue.isRunning) void this.#queue.paused().then(() => setImmediate(check));
    else setImmediate(check);
  }

  /** Refuses all further statements, and waits for any that are left. Never throws. */
  seal(refusal?: Error): Promise<unknown> | undefined {
    if (refusal && !this.#isSealed) {
      this.#refusal = this.#turns?.hasWaiter ? new Error(STALLED, { cause: refusal }) : refusal;
    }
    this.#isSealed = true;
    this.#turns?.endAll();
    if (this.#queue.isEmpty) return undefined;
    return this.#queue.paused().then(() => {
      if (this.#queue.isEmpty) return;
      this.#failure ??= new UsageError(WRITE_STALLED, { cause: refusal });
      this.#queue.recheck();
    });
  }

  /** Seals the connection. Throws if its work must not be committed. */
  finish(): Promise<void> | undefined {
    return this.seal()?.then(() => this.#requireSuccess()) ?? void this.#requireSuccess();
  }

  #requireSuccess(): void {
    if (this.#failure) throw this.#failure;
    if (this.#statementError) throw new Error(ROLLED_BACK, { cause: this.#statementError });
    if (this.#savepoints.hasTransaction) throw new UsageError(UNFINISHED);
  }

  #loan(isFromPool: boolean): Loan {
    let turn: Turn | undefined;
    // It stays once it is fulfilled, so that the borrower's statements keep their order.
    let waiting: Promise<unknown> | undefined;
    const inTurn = <T>(work: () => Promise<T>): Promise<T> => {
      const [own, result] = [turn, waiting ? waiting.then(work) : work()];
      return own ? result.finally(() => this.#updateTurn(own, loan)) : result;
    };
    const release = (): void => {
      const sender = senderOf(loan);
      inTurn(() => this.#takeBack(sender)).catch(() => undefined);
    };
    const loan: Loan = {
      run: (sql, send, values) => {
        const sender = senderOf(loan, values);
        const statements = statementsOf(sql, this.driver.dialect);
        if (mayBeAmbiguous(sql)) send = this.#refusingHiddenControl(sql, send);
        if (this.#needsTurn(statements, sender) && !this.#turns?.isUnended(turn)) {
          const [next, previousEnd] = (this.#turns ??= new Turns()).take(sender);
          [turn, waiting] = [next, previousEnd ?? waiting];
        }
        turn?.savepoint?.noteTrail(sender);
        const result = inTurn(() => this.#accept(statements, sender, send));
        return withTrail(result, sender.opened);
      },
      release: isFromPool ? release : undefined,
    };
    return loan;
  }

  /** Checks each part as it is sent, because an earlier one may change the server's setting. */
  #refusingHiddenControl<T>(sql: string, send: Send<T>): Send<T> {
    return async (part) => {
      const control = await hiddenControl(part ?? sql, this.driver);
      if (control) throw (this.#failure = this.#forbid(control));
      return send(part);
    };
  }

  /** A single operation of an ORM does not wait, because an open transaction may be awaiting it. */
  #needsTurn([first]: Statement[], { scope }: Sender): boolean {
    if (!first || this.#isSealed || scope?.kind === "operation") return false;
    return controlOf(first.code, this.driver.dialect)?.kind === "begin";
  }

  #updateTurn(turn: Turn, borrower: Loan): void {
    turn.savepoint = this.#savepoints.find(undefined, borrower);
    if (!this.#failure && turn.savepoint) turn.hasBegun = true;
    else this.#turns?.end(turn);
  }

  #accept<T>(statements: Statement[], sender: Sender, send: Send<T>): Promise<T> {
    if (this.#isSealed) {
      this.#refusal ??= new UsageError(ENDED);
      this.onLateWork?.(this.#refusal);
      return Promise.reject(this.#refusal);
    }
    this.#acceptedStatements += 1;
    return this.#enqueue(statements, sender, 1, () => this.#text(statements, sender, send));
  }

  /** As a real pool would, this rolls back a transaction that the borrower has left open. */
  async #takeBack(sender: Sender): Promise<void> {
    if (this.#isSealed) return;
    await this.#enqueue([], sender, 0, async () => {
      const open = this.#savepoints.find(undefined, sender.borrower);
      if (open) await this.#rollBack(open, sender, (sql = "") => this.driver.query(sql));
      this.#savepoints.disown(sender.borrower);
    });
  }

  /** `count` is what the job adds to the unfinished statements. */
  async #enqueue<T>(
    statements: Statement[],
    sender: Sender,
    count: number,
    work: () => Promise<T>,
  ): Promise<T> {
    this.#unfinishedStatements += count;
    await new Promise<void>((start) => this.#queue.add({ statements, sender, start }));
    try {
      if (this.#failure) throw this.#failure;
      return await work();
    } catch (error) {
      await this.#noteError(error);
      throw error;
    } finally {
      this.#unfinishedStatements -= count;
      this.#queue.done();
    }
  }

  /** In MySQL, a deadlock ends the transaction, and later statements would commit by themselves. */
  async #noteError(cause: unknown): Promise<void> {
    this.hasConflict ||= isConflict(cause);
    if (this.#failure || (await this.driver.isInTransaction().catch(() => false))) return;
    this.#failure = new Error(ROLLED_BACK, { cause });
  }

  #text<T>(statements: Statement[], sender: Sender, send: Send<T>): Promise<T> {
    const { dialect } = this.driver;
    const controls = statements.map(({ code }) => controlOf(code, dialect));
    const control = controls.find((one) => one !== undefined);
    if (!control) {
      const sent = this.#work(sender, () => this.#sendOrdinary(statements, sender, send));
      const mayEnd = dialect === "mysql" && statements.some((s) => hidesStatements(s.code));
      if (!mayEnd) return sent;
      return sent.then(async (result) => {
        if (await this.driver.isInTransaction()) return result;
        throw (this.#failure = new UsageError(ENDED_BY_STATEMENT));
      });
    }
    if (statements.length === 1) return this.#statement(control, sender, send);
    if (dialect === "mysql") {
      if (control.kind === "forbidden") throw this.#forbid(control);
      throw this.#forbid(control, "Send it as a statement of its own");
    }
    return this.#each(statements, controls, sender, send);
  }

  /** As node-postgres does, this returns a list of results. */
  async #each<T>(
    statements: Statement[],
    controls: (Control | undefined)[],
    sender: Sender,
    send: Send<T>,
  ): Promise<T> {
    const results: T[] = [];
    for (const [at, one] of statements.entries()) {
      const sendOne: Send<T> = (sql) => send(sql ?? one.text);
      const ordered = controls[at] ? sendOne : () => this.#sendOrdinary([one], sender, sendOne);
      results.push(await this.#statement(controls[at], sender, ordered));
    }
    return results as T;
  }

  #sendOrdinary<T>(statements: Statement[], sender: Sender, send: Send<T>): Promise<T> {
    const { driver } = this;
    const nested = this.#savepoints.find(undefined, sender.borrower);
    const sendUnwatched = () => this.#sendAfterLocks(statements, send);
    const sendNow = () =>
      this.#lockedRows?.watch(statements, sender, sendUnwatched) ?? sendUnwatched();
    if (!nested) return sendNow();
    const locks = statements.some(({ code }) => takesLock(code));
    if (this.#savepoints.noteLocks(nested, locks)) {
      return Promise.reject((this.#failure = new UsageError(INTERLEAVED)));
    }
    this.#lockedRows ??= new LockedRows(driver, () => this.#queue.recheck());
    if (this.#lockedRows.note(nested, statements, sender)) {
      return Promise.reject((this.#failure = new UsageError(OVERWRITES)));
    }
    if (driver.dialect !== "postgres") return sendNow();
    return nested.localSettings.save(driver, statements).then(sendNow);
  }

  #sendAfterLocks<T>(statements: Statement[], send: () => Promise<T>): Promise<T> {
    return this.#tableLocks?.sendAfterLocks(statements, send) ?? send();
  }

  async #sendSavepoint<T>(sql: string, send: (sql: string) => Promise<T>): Promise<T> {
    const result = await send(sql);
    this.#tableLocks?.noteSavepoint(sql);
    return result;
  }

  async #statement<T>(control: Control | undefined, sender: Sender, send: Send<T>): Promise<T> {
    if (!control) return this.#work(sender, send);
    const refusal = () => this.#forbid(control);
    const find = (name?: string) => this.#savepoints.find(name, sender.borrower);
    switch (control.kind) {
      case "forbidden":
        throw refusal();
      case "isolation":
        await this.requireLevel(control.level);
        return send(this.#nothing());
      case "begin":
        if (find()) throw new Error("this connection is in a nested transaction already");
        await this.requireLevel(control.level);
        return this.#begin(undefined, sender, send);
      case "savepoint":
        return this.#begin(control.name, sender, send);
    }
    const savepoint = find(control.name);
    // The database reports the unknown name.
    if (!savepoint && control.name !== undefined) return this.#work(sender, send);
    // The application wants its work undone, so it must not commit, even if it ignores the error.
    if (!savepoint) throw control.kind === "rollback" ? (this.#failure = refusal()) : refusal();
    if (control.kind.startsWith("rollback")) return this.#rollBack(savepoint, sender, send);
    const restore = savepoint.localSettings.restore();
    if (restore) await this.#sendAfterLocks([], () => this.driver.query(restore));
    const isLast = this.#savepoints.othersAbove(savepoint).length === 0;
    this.#savepoints.noteStatement(sender, savepoint);
    const result = await this.#sendSavepoint(
      isLast ? `RELEASE SAVEPOINT ${savepoint.id}` : this.#nothing(),
      send,
    );
    this.#savepoints.remove(savepoint);
    return result;
  }

  #forbid({ words }: Control, cure = CURE): Error {
    const error = new UsageError(`\`${words}\` is not allowed here. ${cure}`);
    this.onForbidden?.(error);
    return error;
  }

  #work<T>(sender: Sender, send: () => Promise<T>): Promise<T> {
    this.#savepoints.noteStatement(sender);
    return send().catch((error: unknown) => {
      const { code, severity } = error as { code?: unknown; severity?: unknown };
      const isOfServer = this.driver.dialect === "postgres" && severity !== undefined;
      if (isOfServer && code !== IN_FAILED_TRANSACTION) this.#statementError = error;
      throw error;
    });
  }

  async #begin<T>(name: string | undefined, sender: Sender, send: Send<T>): Promise<T> {
    const savepoint = this.#savepoints.create(name, sender);
    const result = await this.#work(sender, () =>
      this.#sendSavepoint(`SAVEPOINT ${savepoint.id}`, send),
    );
    this.#savepoints.push(savepoint, sender);
    sender.opened.push(savepoint);
    return result;
  }

  async #rollBack<T>(savepoint: Savepoint, sender: Sender, send: Send<T>): Promise<T> {
    try {
      const others = this.#savepoints.othersAbove(savepoint);
      const endsOthers = others.some(({ name }) => name === undefined);
      if (savepoint.wouldLoseWork(sender) || endsOthers) throw new UsageError(OVERLAP);
      this.#savepoints.noteStatement(sender, savepoint);
      const result = await this.#sendSavepoint(`ROLLBACK TO SAVEPOINT ${savepoint.id}`, send);
      // A delivery may have been added meanwhile.
      if (savepoint.wouldLoseWork(sender)) throw new UsageError(OVERLAP);
      this.#statementError = undefined;
      this.#savepoints.rolledBack(savepoint);
      if (savepoint.name !== undefined) return result;
      await this.#sendSavepoint(`RELEASE SAVEPOINT ${savepoint.id}`, (sql) =>
        this.driver.query(sql),
      );
      this.#savepoints.remove(savepoint);
      return result;
    } catch (error) {
      // ORMs ignore the error of a rollback.
      throw (this.#failure = error as Error);
    }
  }

  /** The transaction has begun, so its level can only be checked. A stronger one is enough. */
  async requireLevel(wanted: string | undefined): Promise<void> {
    if (wanted === undefined) return;
    const shown = this.level ?? (await this.#shownLevel());
    if (LEVELS.slice(LEVELS.indexOf(wanted)).some((level) => shown.includes(level))) return;
    const owner = this.level ? "the ORM" : "the pool's connections";
    const cure = `make it the default of ${owner}, or the \`isolation\` of a saga's step`;
    throw new Error(`the transaction has begun with a weaker level than ${wanted}: ${cure}`);
  }

  /** MySQL shows only the level of the connection, and not that of one transaction. */
  async #shownLevel(): Promise<string> {
    const rows = await this.driver.query(
      this.driver.dialect === "postgres"
        ? "SHOW transaction_isolation"
        : "SHOW SESSION VARIABLES WHERE variable_name IN ('tx_isolation', 'transaction_isolation')",
    );
    return JSON.stringify(rows).toLowerCase().replaceAll("-", " ");
  }

  /** A statement without effect, which gives the caller a result of its driver. */
  #nothing(): string {
    return this.driver.dialect === "postgres" ? "SELECT" : "DO 0";
  }
}
