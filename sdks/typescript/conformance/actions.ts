// The actions of a block or an outbox.

import {
  type CalledTransaction,
  type Connection,
  type Handfast,
  type Outbox,
  type Transaction,
  template,
} from "handfast";

import {
  type Action,
  type Command,
  endSession,
  maybeOutside,
  poolOf,
  runAll,
  runOnPool,
} from "./command.js";

export class Actions {
  /** The joined sessions by their resources; that of an outbox has none. */
  readonly connections = new Map<string | undefined, Connection>();
  readonly raised: string[] = [];
  readonly #statuses: (number | null)[] = [];
  readonly #responses: unknown[] = [];
  #savepoints = 0;

  constructor(private readonly hf: Handfast) {}

  /** The fields that the actions add to a command's result. */
  get result(): object {
    const calls = { statuses: this.#statuses, responses: this.#responses };
    return { raised: this.raised, ...(this.#statuses.length > 0 && calls) };
  }

  /** Joins each database, and runs its statements. */
  async join(
    { joins, swallow }: Pick<Command, "joins" | "swallow">,
    tx: CalledTransaction,
    stop: (at: string) => Promise<unknown>,
  ): Promise<void> {
    for (const { resource, database, sql } of joins) {
      const db = await tx.join(resource, poolOf(database));
      this.connections.set(resource, db);
      await stop(`joined:${resource}`);
      await runAll(db, sql, swallow);
    }
  }

  async run(actions: Action[] = [], tx: Outbox): Promise<void> {
    for (const action of actions) {
      await maybeOutside(action.outside, () => this.#runOne(action, tx)).catch(() =>
        this.raised.push(action.id),
      );
    }
  }

  async #runOne(action: Action, tx: Outbox): Promise<unknown> {
    if (action.do === "deliver") return deliver(action, tx);
    if (action.do === "step") return step(action, tx as Transaction);
    if (action.do === "call") return this.#call(action, tx as CalledTransaction);
    if (action.do === "start_saga") return this.hf.startSaga(action.saga, { gid: action.gid });
    if (action.database)
      return runOnPool(poolOf(action.database), { pool_sql: [action.statement] });
    const db = this.connections.get(action.join);
    if (!db) throw new Error(`\`${action.join}\` has not joined`);
    if (action.do === "sql") return db.query(action.statement);
    if (action.do !== "savepoint") return endSession(db, action.do);
    const name = `s${(this.#savepoints += 1)}`;
    let start = (): void => undefined;
    const beside = new Promise<void>((go) => (start = go)).then(() => this.run(action.beside, tx));
    await db.query(`SAVEPOINT ${name}`);
    await this.run(action.actions, tx);
    start();
    await beside;
    if (action.fail) await db.query(`ROLLBACK TO SAVEPOINT ${name}`);
    await db.query(`RELEASE SAVEPOINT ${name}`);
    if (action.fail) throw new Error("the savepoint fails");
  }

  async #call(action: Action, tx: CalledTransaction): Promise<void> {
    const headers = { ...tx.headers(), "content-type": "application/json" };
    const request = { method: "POST", headers, body: JSON.stringify(action.body) };
    let isOk = true;
    for (let count = 0; count < (action.times ?? 1); count += 1) {
      const response = await fetch(action.url, request).catch(() => undefined);
      this.#statuses.push(response?.status ?? null);
      this.#responses.push((await response?.json().catch(() => null)) ?? null);
      if (response && action.report !== false) tx.joined(response);
      isOk &&= response?.ok ?? false;
    }
    if (!isOk) throw new Error("the call has failed");
  }
}

async function step({ id, resource }: Action, tx: Transaction): Promise<void> {
  const calls = { do: { call: "POST /charges", body: { amount: 30 } }, undo: "POST /refunds" };
  const { amount } = await tx.step<{ amount: number }>(id, resource, calls);
  if (amount !== 30) throw new Error("the output is wrong");
}

async function deliver(action: Action, tx: Outbox): Promise<void> {
  const { id, resource, type, templates } = action;
  const fields = Object.entries(templates ?? {}).map(([field, [text, source]]) => [
    field,
    template`${text}${template(source)}`,
  ]);
  const data = templates ? { ...action.data, ...Object.fromEntries(fields) } : action.data;
  await tx.deliver(id, resource, { message: { type, data } });
}
