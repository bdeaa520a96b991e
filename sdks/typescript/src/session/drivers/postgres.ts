/** node-postgres. */

import type { EventEmitter } from "node:events";

import { inCallersContext, withoutScope } from "../scope.js";
import {
  type DriverConnection,
  type DriverPool,
  type Loan,
  type Method,
  ROLLED_BACK,
  guarded,
  replaceMethod,
  sqlOf,
  valuesOf,
} from "./driver.js";

type Result = { command?: string; rows?: unknown };

interface Client extends EventEmitter {
  query(statement: unknown, values?: unknown): Promise<Result>;
  release(destroy?: boolean): void;
}

/** A cursor or stream, which the client drives. */
interface Submittable {
  submit?: unknown;
  callback?: unknown;
  handleError(error: unknown): void;
}

/** A client of node-postgres. */
export class PostgresConnection implements DriverConnection {
  readonly dialect = "postgres";
  readonly #client: Client;
  #onError = (error: Error): unknown => error;
  #isReturned = false;

  constructor(client: object) {
    this.#client = client as Client;
  }

  get real(): object {
    return this.#client;
  }

  async query(sql: string, values?: unknown): Promise<unknown> {
    const result = await this.#client.query(sql, values);
    // Several statements give a list of results.
    const { command, rows } = (Array.isArray(result) ? (result as Result[]).at(-1) : result) ?? {};
    // After a swallowed error, COMMIT and PREPARE TRANSACTION roll back, and report no error.
    if (command === "ROLLBACK" && !sql.startsWith("ROLLBACK")) throw new Error(ROLLED_BACK);
    return rows;
  }

  /** A failed transaction stays open, and refuses statements. */
  isInTransaction(): Promise<boolean> {
    return Promise.resolve(true);
  }

  joined(loan: Loan): object {
    return guarded(this.#client, loan, { query: (...args) => this.#guardedQuery(loan, args) });
  }

  lent(loan: Loan): object {
    return this.joined(loan);
  }

  watch(onError: (error: Error) => void): void {
    // This frees the place in the pool at once: the block may be waiting for another that needs it.
    this.#onError = (error) => {
      onError(error);
      this.#giveBack(true);
    };
    // The server ends a session at its deadline. Without a listener, that would end the process.
    this.#client.on("error", this.#onError);
  }

  release(): void {
    this.#giveBack(false);
  }

  close(): Promise<void> {
    this.#giveBack(true);
    return Promise.resolve();
  }

  #giveBack(closes: boolean): void {
    if (this.#isReturned) return;
    this.#isReturned = true;
    if (!closes) this.#client.off("error", this.#onError);
    this.#client.release(closes);
  }

  #guardedQuery(loan: Loan, [statement, ...rest]: unknown[]): unknown {
    const config = (statement ?? {}) as Submittable;
    const callback = [config.callback, ...rest].findLast((one) => typeof one === "function");
    const values = rest.find((one) => typeof one !== "function");
    if (typeof config.submit === "function") {
      config.callback ??= callback;
      const submit = () => Promise.resolve(void this.#client.query(config));
      loan.run(sqlOf(config), submit).catch((error: unknown) => config.handleError(error));
      return config;
    }
    const send = (sql?: string) => {
      if (sql !== undefined) return this.#client.query(sql);
      return this.#client.query(
        config.callback ? { ...config, callback: null } : statement,
        values,
      );
    };
    const result = loan.run(sqlOf(statement), send, valuesOf(statement, values));
    if (!callback) return result;
    return void result.then((rows) => (callback as Method)(null, rows), callback as Method);
  }
}

/** A pool of node-postgres. Its `query` takes a connection with `connect`. */
export function postgresPool(pool: object): DriverPool {
  // An object that is derived from a pool shares its connections.
  const parent = Object.getPrototypeOf(pool) as object;
  const core = "options" in parent ? postgresPool(parent).core : pool;
  return {
    dialect: "postgres",
    core,
    promises: pool,
    take: async () =>
      new PostgresConnection(await (pool as { connect(): Promise<Client> }).connect()),
    intercept: (lender) =>
      replaceMethod(core, "connect", (connect, [given]) => {
        const callback = given ? inCallersContext(given as Method) : undefined;
        const lent = lender() as Promise<Client> | undefined;
        // A new socket would keep the scope, and pass it to the callbacks of later users.
        if (!lent) return withoutScope(() => connect(callback));
        if (!callback) return lent;
        return void lent.then(
          (client) => callback(undefined, client, () => client.release()),
          (error: unknown) => callback(error, undefined, () => undefined),
        );
      }),
  };
}
