/** A pooled connection of node-postgres or mysql2, for one transaction that the SDK controls. */

import type { EventEmitter } from "node:events";
import type { Socket } from "node:net";

import { sleep } from "../backoff.js";
import type { Connection, Pool } from "../database.js";
import { Guard } from "./guard.js";

const ROLLED_BACK = "the database rolled back, because an earlier statement failed";
const SERVER_STATUS_IN_TRANS = 1;
const CLOSE_WITHIN_MS = 2000;

interface PgClient extends EventEmitter {
  query(sql: string): Promise<{ command?: string }>;
  release(destroy?: boolean): void;
}

interface MysqlConnection {
  connection: EventEmitter & { stream: Socket };
  query(sql: string): Promise<[{ serverStatus: number }]>;
  release(): void;
  destroy(): void;
}

/** A connection that is out of its pool. It must end with `release`, `close` or `rollBack`. */
export abstract class Borrowed {
  abstract readonly guard: Guard<Connection>;
  /** Sends one of the SDK's statements. Throws if the transaction turns out to be rolled back. */
  abstract send(sql: string): Promise<void>;
  /** Returns the connection to its pool. No transaction may be open. */
  abstract release(): void;
  /** Closes the connection, which rolls back all that is not prepared. */
  abstract close(): Promise<void>;

  /** Rolls back, by these statements or else by closing. Never throws. */
  async rollBack(statements: string[]): Promise<void> {
    this.guard.seal();
    try {
      for (const statement of statements) await this.send(statement);
    } catch {
      return this.close();
    }
    this.release();
  }
}

class Postgres extends Borrowed {
  readonly guard: Guard<Connection>;
  #isReturned = false;
  /** Frees the place in the pool at once: the block may be waiting for another that needs it. */
  readonly #onError = (error: Error): void => {
    this.guard.seal(error);
    this.#giveBack(true);
  };

  constructor(private readonly client: PgClient) {
    super();
    this.guard = new Guard(client);
    // The server ends a session at its deadline. Without a listener, that would end the process.
    client.on("error", this.#onError);
  }

  async send(sql: string): Promise<void> {
    const { command } = await this.client.query(sql);
    // After a swallowed error, COMMIT and PREPARE TRANSACTION roll back, and report no error.
    if (command === "ROLLBACK" && !sql.startsWith("ROLLBACK")) throw new Error(ROLLED_BACK);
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
    this.guard.seal();
    if (!closes) this.client.off("error", this.#onError);
    this.client.release(closes);
  }
}

class Mysql extends Borrowed {
  readonly guard: Guard<Connection>;
  readonly #onError = (error: Error): void => this.guard.seal(error);
  #queue: Promise<unknown> = Promise.resolve();
  #rolledBack: Error | undefined;

  constructor(private readonly client: MysqlConnection) {
    super();
    this.guard = new Guard(client, (statement) => this.#inTurn(statement));
    client.connection.on("error", this.#onError);
  }

  /**
   * A deadlock ends the transaction, and each later statement would then commit by itself. So none
   * is sent before the one before it is known to have left the transaction open.
   */
  #inTurn(statement: () => unknown): Promise<unknown> {
    const result = this.#queue.then(() => {
      if (this.#rolledBack) throw this.#rolledBack;
      return statement();
    });
    this.#queue = result.catch(async (cause: unknown) => {
      const [status] = await this.client.query("DO 0").catch(() => []);
      if (status && status.serverStatus & SERVER_STATUS_IN_TRANS) return;
      this.#rolledBack ??= new Error(ROLLED_BACK, { cause });
    });
    return result;
  }

  async send(sql: string): Promise<void> {
    await this.#queue;
    if (this.#rolledBack) throw this.#rolledBack;
    await this.client.query(sql);
  }

  release(): void {
    this.guard.seal();
    this.client.connection.off("error", this.#onError);
    this.client.release();
  }

  /**
   * Waits until the server has closed its side. `end()` would return the connection to the pool,
   * whose reset can hide a prepared branch until the server restarts.
   */
  async close(): Promise<void> {
    this.guard.seal();
    const { stream } = this.client.connection;
    const closed = new AbortController();
    stream.once("close", () => closed.abort());
    this.client.destroy();
    if (!stream.closed) await sleep(CLOSE_WITHIN_MS, closed.signal).catch(() => undefined);
    stream.destroy();
  }
}

/** @throws TypeError for anything but a pool, such as a single client or an ORM. */
export function dialectOfPool(pool: object): "postgres" | "mysql" {
  if ("getConnection" in pool && !("promise" in pool)) return "mysql";
  if ("connect" in pool && "totalCount" in pool) return "postgres";
  throw new TypeError("`pool` must be a Pool of `pg` or of `mysql2/promise`");
}

/** Takes a connection from the pool. */
export async function borrow(pool: Pool): Promise<Borrowed> {
  const from = pool as unknown as {
    connect(): Promise<PgClient>;
    getConnection(): Promise<MysqlConnection>;
  };
  if (dialectOfPool(pool) === "mysql") return new Mysql(await from.getConnection());
  return new Postgres(await from.connect());
}
