/** A consistent cut of several resources, read in the application's own connections. */

import type { ConnectionOf, Pool } from "../database.js";
import { type RunOptions, VOTES_MS } from "../request.js";
import { Borrowed, driverPoolOf } from "../session/borrowed.js";
import { type Transport, escape } from "../link/transport.js";
import type * as wire from "../wire.js";

/** The settings of a cut. */
export interface SnapshotOptions extends RunOptions {
  /** How long connections can join. One that has joined reads until the block ends. Default 60000. */
  keepMs?: number;
}

/** A cut, for the length of its block. Each method throws TypeError for a resource of another kind. */
export interface Snapshot {
  /** Takes a connection from a pool of node-postgres. It reads the cut, and cannot write. */
  join<P extends Pool>(resource: string, pool: P): Promise<ConnectionOf<P>>;
  /** The name of the snapshot at a database, as `pg_dump --snapshot` takes it. */
  name(resource: string): string;
  /** The position of the last event in the cut; 0 if there is none. */
  position(resource?: string): number;
}

class Taken implements Snapshot {
  readonly #joins: Promise<Borrowed>[] = [];
  #isOver = false;

  constructor(private readonly cut: wire.Cut) {}

  async join<P extends Pool>(resource: string, pool: P): Promise<ConnectionOf<P>> {
    this.name(resource);
    if (driverPoolOf(pool).dialect !== "postgres") {
      throw new TypeError(`the pool is for mysql: join with the pool of \`${resource}\``);
    }
    const joining = begin(pool, this.#at(resource).begin ?? []);
    this.#joins.push(joining);
    return (await joining).client as ConnectionOf<P>;
  }

  name(resource: string): string {
    const { snapshot } = this.#at(resource);
    if (!snapshot) throw new TypeError(`\`${resource}\` is no database: use \`position\``);
    return snapshot;
  }

  position(resource = "events"): number {
    const { position } = this.#at(resource);
    if (typeof position === "number") return position;
    throw new TypeError(`\`${resource}\` is no event store: use \`join\``);
  }

  /** Returns the connections, also those of joins that the block did not await. Never throws. */
  async end(): Promise<void> {
    this.#isOver = true;
    const ends = this.#joins.map(async (joining) => (await joining).releaseAfter(["ROLLBACK"]));
    await Promise.allSettled(ends);
  }

  #at(resource: string): wire.CutResource {
    if (this.#isOver) throw new Error("the cut is released: use it inside its block");
    const found = Object.hasOwn(this.cut.resources, resource) && this.cut.resources[resource];
    if (found) return found;
    throw new TypeError(`\`${resource}\` is not in the cut: name it in \`snapshot\``);
  }
}

async function begin(pool: Pool, statements: string[]): Promise<Borrowed> {
  const borrowed = await Borrowed.from(driverPoolOf(pool));
  try {
    await borrowed.send(statements);
  } catch (error) {
    await borrowed.releaseAfter(["ROLLBACK"]);
    throw error;
  }
  return borrowed;
}

/** See `Handfast.snapshot`. */
export async function runSnapshot<T>(
  transport: Transport,
  resources: readonly string[],
  block: (cut: Snapshot) => T | Promise<T>,
  { keepMs, ...options }: SnapshotOptions,
): Promise<T> {
  const body: wire.TakeCut = { resources: [...resources], keep_ms: keepMs };
  const call = await transport.call("POST", "/v1/cuts", { ...options, body, ownMs: VOTES_MS });
  // A cut changes nothing, so a lost response leaves nothing unknown.
  const cut = transport.result(call, "GET").json as wire.Cut;
  const taken = new Taken(cut);
  try {
    return await block(taken);
  } finally {
    await taken.end();
    // If this does not arrive, the cut expires.
    await transport.call("DELETE", `/v1/cuts/${escape(cut.id)}`, { timeoutMs: 0 });
  }
}
