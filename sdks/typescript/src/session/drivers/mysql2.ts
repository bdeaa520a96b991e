/** mysql2. Its pools and connections with promises wrap those with callbacks. */

import { EventEmitter, errorMonitor } from "node:events";
import type { Socket } from "node:net";

import { sleep } from "../../link/backoff.js";
import { inCallersContext, withoutScope } from "../scope.js";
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

const CLOSE_WITHIN_MS = 2000;

const guardedConnections = new WeakSet<object>();

interface Command extends EventEmitter {
  sql: string;
  values?: unknown;
  onResult?: Method;
}

interface CallbackConnection extends EventEmitter {
  constructor: { createQuery(...args: unknown[]): Command };
  config: object;
  stream: Socket;
  query: (...args: unknown[]) => Command;
  execute: (...args: unknown[]) => Command;
  prepare: (statement: unknown, callback: Method) => Command;
  promise(): PromiseConnection;
  release(): void;
  destroy(): void;
}

interface PromiseConnection {
  connection: CallbackConnection;
  query(sql: string, values?: unknown): Promise<[{ serverStatus: number }]>;
}

/**
 * Starts a command in its turn. The result goes to `callback`, or else `events` gets it row by row.
 * In both cases `events` gets `end`, on which a pool releases the connection.
 */
function runCommand(
  loan: Loan,
  { sql, values }: Pick<Command, "sql" | "values">,
  { callback, events }: { callback: Method | undefined; events: EventEmitter },
  start: (sql: string | undefined, done: Method | undefined) => EventEmitter,
): void {
  let command: EventEmitter | undefined;
  const send = (replacement?: string) =>
    new Promise<unknown[]>((resolve, reject) => {
      const done = (error: Error | null, ...result: unknown[]) =>
        error ? reject(error) : resolve(result);
      command = start(replacement, callback && (done as Method));
      if (callback) return;
      command.once(errorMonitor, reject).once("end", () => resolve([]));
      for (const name of command === events ? [] : ["fields", "result", "error", "end"]) {
        command.on(name, (...args: unknown[]) => events.emit(name, ...args));
      }
    });
  const report = (error: unknown, result: unknown[] = []): void => {
    if (callback) callback(error, ...result);
    else if (!command) events.emit("error", error);
    if (!command || (callback && command !== events)) events.emit("end");
  };
  loan.run(sql, send, values).then((result) => report(null, result), report);
}

/** Separates the callback from the other arguments. */
function takeCallback(args: unknown[]): [unknown[], Method | undefined] {
  const callback = args.find((one) => typeof one === "function") as Method | undefined;
  return [args.filter((one) => one !== callback), callback];
}

function guardedConnection(real: CallbackConnection, loan: Loan): CallbackConnection {
  const query: Method = (statement, values, done) => {
    const command =
      typeof statement === "object" && statement && "onResult" in statement && "stream" in statement
        ? (statement as unknown as Command)
        : real.constructor.createQuery(statement, values, done, real.config);
    runCommand(loan, command, { callback: command.onResult, events: command }, (sql, done) =>
      real.query(Object.assign(command, { sql: sql ?? command.sql, onResult: done })),
    );
    return command;
  };
  const execute = (sql: string, run: (...args: unknown[]) => Command, all: unknown[]) => {
    const [[args, callback], events] = [takeCallback(all), new EventEmitter()];
    // A prepared statement gets only its parameters.
    const values: unknown = Array.isArray(args[0]) ? args[0] : valuesOf(args[0], args[1]);
    runCommand(loan, { sql, values }, { callback, events }, (other, done) =>
      other === undefined ? run(...args, done) : real.query(other, done),
    );
    return events;
  };
  const prepare: Method = (statement, done) => {
    const sql = sqlOf(statement);
    const callback: Method = (error, result) => {
      const prepared = result as Pick<CallbackConnection, "execute">;
      const value: Method = (...args) => execute(sql, prepared.execute.bind(prepared), args);
      (done as Method | undefined)?.(
        error,
        error ? undefined : Object.create(prepared, { execute: { value } }),
      );
    };
    return execute("", real.prepare.bind(real) as CallbackConnection["execute"], [
      statement,
      callback,
    ]);
  };
  const proxy: CallbackConnection = guarded(real, loan, {
    query,
    prepare,
    execute: (...args) => execute(sqlOf(args[0]), real.execute.bind(real), args),
    beginTransaction: (done) => query("START TRANSACTION", done),
    commit: (done) => query("COMMIT", done),
    rollback: (done) => query("ROLLBACK", done),
    promise: () => real.promise.call(proxy),
  });
  guardedConnections.add(proxy);
  return proxy;
}

/** A connection of mysql2. */
export class Mysql2Connection implements DriverConnection {
  readonly dialect = "mysql";
  readonly #client: PromiseConnection;
  #onError = (error: Error): unknown => error;

  /** @param client A connection with promises. */
  constructor(client: object) {
    this.#client = client as PromiseConnection;
  }

  get real(): object {
    return this.#client.connection;
  }

  get lasting(): object {
    return this.#client.connection;
  }

  async query(sql: string, values?: unknown): Promise<unknown> {
    return (await this.#client.query(sql, values))[0];
  }

  async isInTransaction(): Promise<boolean> {
    const [{ serverStatus }] = await this.#client.query("DO 0");
    return (serverStatus & SERVER_STATUS_IN_TRANS) !== 0;
  }

  joined(loan: Loan): object {
    // `await using` must not return the connection to its pool.
    return Object.assign(this.lent(loan).promise(), { [Symbol.asyncDispose]: () => undefined });
  }

  lent(loan: Loan): CallbackConnection {
    return guardedConnection(this.#client.connection, loan);
  }

  watch(onError: (error: Error) => void): void {
    this.#client.connection.on("error", (this.#onError = onError));
  }

  release(): void {
    this.#client.connection.off("error", this.#onError).release();
  }

  /**
   * Waits until the server has closed its side. `end()` would return the connection to the pool,
   * whose reset can hide a prepared branch until the server restarts.
   */
  async close(): Promise<void> {
    const { stream } = this.#client.connection;
    const closed = new AbortController();
    stream.once("close", () => closed.abort());
    this.#client.connection.destroy();
    if (!stream.closed) await sleep(CLOSE_WITHIN_MS, closed.signal).catch(() => undefined);
    stream.destroy();
  }
}

/** A pool of mysql2, with promises or callbacks. Its `query` uses `getConnection`. */
export function mysql2Pool(given: object): DriverPool {
  type PromisePool = { pool: object; getConnection(): Promise<PromiseConnection> };
  const either = given as PromisePool | { promise(): PromisePool };
  const pool = "promise" in either ? either.promise() : either;
  return {
    dialect: "mysql",
    core: pool.pool,
    promises: pool,
    take: async () => new Mysql2Connection(await pool.getConnection()),
    intercept(lender) {
      // A guarded connection must never get into the pool.
      replaceMethod(pool.pool, "releaseConnection", (release, [given]) => {
        const connection = given as CallbackConnection;
        return guardedConnections.has(connection) ? connection.release() : release(connection);
      });
      replaceMethod(pool.pool, "getConnection", (getConnection, [given]) => {
        // Its result may be a query, whose `then` throws.
        const callback = inCallersContext((...args) => void (given as Method)(...args));
        const lent = lender();
        // A new socket would keep the scope, and pass it to the callbacks of later users.
        if (!lent) return withoutScope(() => getConnection(callback));
        return void lent.then((connection) => callback(null, connection), callback);
      });
    },
  };
}
