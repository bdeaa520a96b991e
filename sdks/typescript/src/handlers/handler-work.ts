/** Runs a plain handler behind the barrier, and joins its pool if the application asks. */

import { checkReturned, verdict } from "./answers.js";
import * as barrier from "../barrier.js";
import { withHook } from "./call-hook.js";
import { type ServiceCall, readTrace } from "../call.js";
import { type ConnectionOf, type Pool, confine, transaction, withOpening } from "../database.js";
import { type Fence, guard } from "../fence.js";
import { asParent } from "../parent.js";
import type { InvokeOptions } from "../sagas/invoke.js";
import { watchOtherPools, watchPools } from "../sagas/other-pools.js";
import { Block, type Ending } from "../session/block.js";
import type { DriverPool } from "../session/drivers/driver.js";
import { targetOf } from "../session/joinable.js";
import { enforceNestedLocks } from "../session/scope.js";
import { followTrails } from "../session/trail.js";

/** Commits the work, unless the barrier has its result already. */
export async function runHandler<P extends Pool>(
  { pool, joinPool, aroundCall, enforcesLocks }: InvokeOptions & { pool: P; joinPool: boolean },
  call: barrier.BarrierCall & Partial<ServiceCall>,
  work: (db: ConnectionOf<P>) => unknown,
  fence?: Fence,
): Promise<barrier.Settled> {
  const { gid, branch, kind, attempt } = call;
  const info = { gid, step: branch, verb: kind, attempt, ...readTrace((field) => call[field]) };
  const block = joinPool ? new Block(true) : undefined;
  const inScope = (db: ConnectionOf<P>): unknown => {
    if (enforcesLocks) enforceNestedLocks();
    return work(db);
  };
  const runWork = (db: ConnectionOf<P>): Promise<unknown> =>
    block
      ? withPoolCaptured(block, pool, db, inScope)
      : confine(db, (confined) => watchPools(pool, () => inScope(confined)));
  const perform = async (db: ConnectionOf<P>): Promise<unknown> => {
    const parent = kind === "do" || kind === "try" ? gid : undefined;
    const checked = async () => checkReturned(await asParent(parent, () => runWork(db)), kind);
    const hooked = () => withHook(aroundCall, info, checked);
    if (!fence) return hooked();
    await guard(db, fence);
    return withOpening(db, () => guard(db, fence), hooked);
  };
  const keepsWork = ({ result }: barrier.Settled) => result === "done" || result === "accepted";
  let ending: Ending = "aborted";
  try {
    const settled = await transaction(pool, async (db) => {
      const settled = await barrier.run(db, call, () => verdict(() => perform(db)));
      if (keepsWork(settled)) ending = "unknown";
      return settled;
    });
    if (keepsWork(settled)) ending = "committed";
    return settled;
  } finally {
    await block?.end(ending);
  }
}

async function withPoolCaptured<P extends Pool>(
  block: Block,
  source: P,
  db: ConnectionOf<P>,
  work: (db: ConnectionOf<P>) => unknown,
): Promise<unknown> {
  const pool = await poolToCapture(source);
  const stopTrails = followTrails();
  try {
    return await confine(db, (confined, shared) => {
      if (pool) {
        block.capture(pool, () => Promise.resolve(shared));
        watchOtherPools(block, pool);
      }
      // The queries of Prisma and Drizzle start only when they are awaited.
      return block.run(async () => await work(confined));
    });
  } finally {
    // Work that outlives the handler, such as the job behind `LATER`, commits by itself.
    block.releasePools();
    stopTrails();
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
