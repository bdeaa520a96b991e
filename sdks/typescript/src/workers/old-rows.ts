/**
 * Removes the barrier's rows of a worker's steps, once the node says that their runs have ended.
 * The rows hold the steps' outputs, and those often have personal data.
 */

import { type Pool, dialectOf, execute, text, transaction } from "../database.js";
import { messageOf } from "../errors.js";
import { TIMER_MS_MAX, sleep } from "../link/backoff.js";
import { type Transport, escape } from "../link/transport.js";
import { warn } from "../log.js";
import { BARRIER } from "../sql.js";
import type * as wire from "../wire.js";
import { type WorkerSagas, barrierPools } from "./startup.js";

/** The node's limit for one request. So few rows are also deleted without a long lock. */
const BATCH_ROWS = 200;
const BETWEEN_BATCHES_MS = 50;
/** A row outlives its time by at most a quarter. */
const PASSES_PER_PERIOD = 4;
const BETWEEN_PASSES_MS_LEAST = 1000;
const AFTER_FAILURE_MS_MAX = 60_000;

/** Returns those of the rows that may go. */
type AskNode = (rows: wire.BarrierRow[]) => Promise<wire.BarrierRow[]>;

/** Works until `signal` aborts, and never throws. */
export async function keepRemovingOldRows(
  transport: Transport,
  served: WorkerSagas,
  afterMs: number,
  signal: AbortSignal,
): Promise<void> {
  if (afterMs === Infinity) return;
  const path = `/v1/workers/${escape(served.resource)}/ended-steps`;
  const sagas = [...new Set([...served.byLabel.values()].map(({ name }) => name))];
  const askNode: AskNode = async (rows) => {
    const body = { sagas, ended_for_ms: afterMs, rows };
    return (await transport.request<wire.EndedSteps>("POST", path, { body, signal })).rows;
  };
  while (!signal.aborted) {
    let pauseMs = Math.max(afterMs / PASSES_PER_PERIOD, BETWEEN_PASSES_MS_LEAST);
    for (const pool of barrierPools(served)) {
      try {
        await removeEnded(pool, askNode, signal);
      } catch (error) {
        if (signal.aborted) return;
        warn("HANDFAST_WORKER", `the barrier's old rows are not removed: ${messageOf(error)}`);
        pauseMs = Math.min(pauseMs, AFTER_FAILURE_MS_MAX);
      }
    }
    await sleep(Math.min(pauseMs, TIMER_MS_MAX), signal).catch(() => undefined);
  }
}

/** One pass over a table. */
async function removeEnded(pool: Pool, askNode: AskNode, signal: AbortSignal): Promise<void> {
  for (let rows = await batchAfter(pool, ""); rows.length > 0;) {
    const ended = await askNode(rows);
    await transaction(pool, async (db) => {
      const [remove] = BARRIER[dialectOf(db)].remove;
      for (const { gid, branch } of ended) await execute(db, remove, [gid, branch]);
    });
    await sleep(BETWEEN_BATCHES_MS, signal);
    rows = await batchAfter(pool, rows.at(-1)?.gid ?? "");
  }
}

async function batchAfter(pool: Pool, lastGid: string): Promise<wire.BarrierRow[]> {
  const found = await transaction(pool, (db) =>
    execute(db, BARRIER[dialectOf(db)].keys_after[0], [lastGid, BATCH_ROWS]),
  );
  const rows = found.rows.map(([gid, branch]) => ({ gid: text(gid), branch: text(branch) }));
  if (rows.length < BATCH_ROWS) return rows;
  // The last gid may have further rows, so it begins the next batch, unless it is alone.
  const earlier = rows.filter(({ gid }) => gid !== rows.at(-1)?.gid);
  return earlier.length > 0 ? earlier : rows;
}
