/** Keeps all database work of a function in the transaction that the SDK has begun for it. */

import {
  type Connection,
  type ConnectionOf,
  type Pool,
  confine,
  transaction,
} from "../database.js";
import { UsageError } from "../errors.js";
import { FencedOff } from "../fence.js";
import { Block, type Ending } from "../session/block.js";
import { watchDriver, watchLoadedDrivers } from "../session/driver-classes.js";
import type { DriverPool } from "../session/drivers/driver.js";
import { targetOf } from "../session/joinable.js";
import type { SharedConnection } from "../session/shared.js";
import { followTrails } from "../session/trail.js";
import { Refusal } from "./answers.js";

const CAUGHT_CONFLICT =
  "the function has gone on after a serialization failure or deadlock, which another attempt may " +
  "not meet, so its result or refusal does not count: let such errors pass through your `catch`";

/**
 * Runs `work`, during which `pool` lends `db` to the code in `block`. A refusal counts only if it
 * cannot be the result of an error that the function has caught.
 */
export async function runJoined<C extends Connection, T>(
  block: Block,
  pool: DriverPool | undefined,
  db: C,
  work: (db: C, shared: SharedConnection) => Promise<T>,
): Promise<T> {
  let used: SharedConnection | undefined;
  watchLoadedDrivers();
  // They tell the transactions of concurrent tasks from nested ones.
  const stopTrails = followTrails();
  try {
    const value = await confine(db, (confined, shared) => {
      used = shared;
      if (pool) {
        block.capture(pool, () => Promise.resolve(shared));
        watchDriver(pool, shared.driver);
      }
      return work(confined, shared);
    });
    if (used?.hasConflict) throw new UsageError(CAUGHT_CONFLICT);
    return value;
  } catch (cause) {
    if (!(cause instanceof Refusal || cause instanceof FencedOff)) throw cause;
    if (used?.hasConflict) throw new UsageError(CAUGHT_CONFLICT, { cause });
    throw used?.failure ?? block.refusedWrite ?? cause;
  } finally {
    stopTrails();
  }
}

/** Runs the application's function on the connection of {@link handlerTransaction}. */
export type RunFunction<P extends Pool> = <T>(
  work: (db: ConnectionOf<P>) => T | Promise<T>,
) => Promise<T>;

/**
 * The local transaction of a handler or a participant. `work` does the SDK's part on
 * `db`, and passes the application's function to `run`.
 */
export async function handlerTransaction<P extends Pool, T>(
  source: P,
  work: (db: ConnectionOf<P>, run: RunFunction<P>) => Promise<T>,
): Promise<T> {
  const block = new Block(true);
  let ending = "aborted" as Ending;
  let hasReturned = false;
  try {
    const result = await transaction(source, async (db) => {
      const value = await work(db, async (own) => {
        const returned = await runInHandler(block, source, db, own);
        hasReturned = true;
        return returned;
      });
      if (hasReturned) ending = "unknown";
      return value;
    });
    if (ending === "unknown") ending = "committed";
    return result;
  } finally {
    await block.end(ending);
  }
}

async function runInHandler<C extends Connection, T>(
  block: Block,
  source: Pool,
  db: C,
  work: (db: C) => T | Promise<T>,
): Promise<T> {
  try {
    return await runJoined(block, await poolToCapture(source), db, (confined) => {
      block.refusesWrites = true;
      // The queries of Prisma and Drizzle start only when they are awaited.
      return block.run(async () => await work(confined));
    });
  } finally {
    // Work that outlives the handler, such as the job behind `LATER`, commits by itself.
    block.releasePools();
    block.refusesWrites = false;
  }
}

/** A handler also takes an application's own wrapper of a pool, which cannot be captured. */
async function poolToCapture(source: Pool): Promise<DriverPool | undefined> {
  try {
    const { pool } = await targetOf(source);
    return Object.isExtensible(pool.core) ? pool : undefined;
  } catch {
    return undefined;
  }
}
