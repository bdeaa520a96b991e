/** MariaDB's own driver, with promises. Prisma uses it for MariaDB and MySQL. */

import type { EventEmitter } from "node:events";

import { withoutScope } from "../scope.js";
import { refusalOfWrite } from "../unjoined.js";
import {
  type DriverConnection,
  type DriverPool,
  type Loan,
  type Method,
  SERVER_STATUS_IN_TRANS,
  guarded,
  replaceMethod,
  sqlOf,
  valuesOf,
} from "./driver.js";

const STATEMENTS = ["query", "execute", "batch", "importFile"] as const;

type Statements = Record<(typeof STATEMENTS)[number], (...args: unknown[]) => Promise<unknown>>;

interface Client extends EventEmitter, Statements {
  info: { status: number };
  prepare(statement: unknown): Promise<Pick<Statements, "execute">>;
  release(): Promise<void> | undefined;
  destroy(): void;
}

/** These return a stream at once, so they cannot wait for their turn. */
function noStream(): never {
  throw new Error("the `mariadb` driver cannot stream inside a transaction's block: use `query`");
}

/** A connection of the `mariadb` driver. */
export class MariadbConnection implements DriverConnection {
  readonly dialect = "mysql";
  #onError = (error: Error): unknown => error;

  private readonly client: Client;

  constructor(client: object) {
    this.client = client as Client;
  }

  get real(): object {
    return this.client;
  }

  async query(sql: string, values?: unknown): Promise<unknown> {
    return await this.client.query(sql, values);
  }

  async isInTransaction(): Promise<boolean> {
    await this.client.query("DO 0");
    return (this.client.info.status & SERVER_STATUS_IN_TRANS) !== 0;
  }

  joined(loan: Loan): object {
    const { client } = this;
    const run = (sql: string, send = () => client.query(sql), values?: unknown) =>
      loan.run(sql, (other) => (other === undefined ? send() : client.query(other)), values);
    const statements = STATEMENTS.map((name): [string, Method] => [
      name,
      (...args) => run(sqlOf(args[0]), () => client[name](...args), valuesOf(args[0], args[1])),
    ]);
    return guarded(client, loan, {
      ...Object.fromEntries(statements),
      beginTransaction: () => run("START TRANSACTION"),
      commit: () => run("COMMIT"),
      rollback: () => run("ROLLBACK"),
      queryStream: noStream,
      prepare: async (statement) => {
        const prepared = await loan.run("", () => client.prepare(statement));
        const execute: Method = (...args) =>
          run(sqlOf(statement), () => prepared.execute(...args), args[0]);
        return guarded(
          prepared,
          { ...loan, release: () => undefined },
          {
            execute,
            executeStream: noStream,
            close: () => (prepared as unknown as { close(): void }).close(),
          },
        );
      },
    });
  }

  lent(loan: Loan): object {
    return this.joined(loan);
  }

  watch(onError: (error: Error) => void): void {
    this.client.on("error", (this.#onError = onError));
  }

  release(): void {
    this.client.off("error", this.#onError);
    void this.client.release();
  }

  close(): Promise<void> {
    this.client.destroy();
    return Promise.resolve();
  }
}

/** A pool of the `mariadb` driver. Its statements do not use `getConnection`. */
export function mariadbPool(pool: object): DriverPool {
  return {
    dialect: "mysql",
    core: pool,
    promises: pool,
    take: async () =>
      new MariadbConnection(await (pool as { getConnection(): Promise<Client> }).getConnection()),
    intercept(lender) {
      replaceMethod(pool, "getConnection", (original) => lender() ?? withoutScope(original));
      for (const name of STATEMENTS) {
        replaceMethod(pool, name, (original, args) => {
          const lent = lender() as Promise<Client> | undefined;
          const refusal = lent ? undefined : refusalOfWrite(sqlOf(args[0]), "mysql");
          if (refusal) return Promise.reject(refusal);
          if (!lent) return withoutScope(() => original(...args));
          return lent.then((client) => client[name](...args).finally(() => void client.release()));
        });
      }
    },
  };
}
