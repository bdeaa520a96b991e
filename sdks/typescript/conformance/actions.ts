// The actions of a block or an outbox.

import { type Connection, type Outbox, template } from "handfast";

import type { Action } from "./command.js";

type Session = Connection & Partial<Record<"commit" | "rollback", () => Promise<unknown>>>;

export class Actions {
  /** The joined sessions by their resources; that of an outbox has none. */
  readonly connections = new Map<string | undefined, Session>();
  readonly raised: string[] = [];
  #savepoints = 0;

  async run(actions: Action[] = [], tx: Outbox): Promise<void> {
    for (const action of actions) {
      await this.#runOne(action, tx).catch(() => this.raised.push(action.id));
    }
  }

  async #runOne(action: Action, tx: Outbox): Promise<unknown> {
    if (action.do === "deliver") return deliver(action, tx);
    const db = this.connections.get(action.join);
    if (!db) throw new Error(`\`${action.join}\` has not joined`);
    if (action.do === "sql") return db.query(action.statement);
    if (action.do !== "savepoint") return db[action.do]?.() ?? db.query(action.do.toUpperCase());
    const name = `s${(this.#savepoints += 1)}`;
    await db.query(`SAVEPOINT ${name}`);
    await this.run(action.actions, tx);
    if (action.fail) await db.query(`ROLLBACK TO SAVEPOINT ${name}`);
    await db.query(`RELEASE SAVEPOINT ${name}`);
    if (action.fail) throw new Error("the savepoint fails");
  }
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
