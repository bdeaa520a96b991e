/**
 * Blanks the outputs in the barrier's rows of a worker's steps, once the node says that their runs
 * have ended, because outputs often have personal data. The rows stay for two more weeks, so that a
 * node that is restored from a backup repeats no step.
 */

import { type Pool, dialectOf, execute, text, transaction } from "../database.js";
import { messageOf } from "../errors.js";
import { TIMER_MS_MAX, sleep } from "../link/backoff.js";
import { type Transport, escape } from "../link/transport.js";
import { warn } from "../log.js";
import { BARRIER } from "../sql.js";
import type * as wire from "../wire.js";
import { OMITTED_BODY } from "./attempt.js";
import { type WorkerSagas, barrierPools } from "./startup.js";

/** The default time from a run's end to the blanking of its rows. */
export const BLANK_AFTER_MS = 3 * 86_400_000;
/** The node's limit for one request. So few rows are also changed without a long lock. */
const BATCH_ROWS = 200;
/** The `seen_ms` of a blanked row is this plus the time of its blanking. */
const BLANKED_BASE_MS = 10 ** 15;
/** The node relies on this time when it lets a run continue after a restore. */
const BLANKED_ROWS_KEPT_MS = 14 * 86_400_000;
const BETWEEN_BATCHES_MS = 50;
/** An output outlives its time by at most a quarter. */
const PASSES_PER_PERIOD = 4;
const BETWEEN_PASSES_MS_LEAST = 1000;
/** After a failure, and after the start, so that a worker that keeps crashing reads no table. */
const SHORT_PAUSE_MS = 60_000;

type AskNode = (purpose: wire.RowPurpose, rows: wire.BarrierRow[]) => Promise<wire.EndedSteps>;

/** Rows are read in the order of these columns. */
interface RowKey extends wire.BarrierRow {
  seenMs: number;
}

/** Works until `signal` aborts, and never throws. */
export async function keepRemovingOldRows(
  transport: Transport,
  served: WorkerSagas,
  afterMs: number,
  signal: AbortSignal,
): Promise<void> {
  const pools = [...barrierPools(served)];
  if (afterMs === Infinity || pools.length === 0) return;
  const path = `/v1/workers/${escape(served.resource)}/ended-steps`;
  const sagas = [...new Set([...served.byLabel.values()].map(({ name }) => name))];
  const askNode: AskNode = (purpose, rows) => {
    const body: wire.EndedStepsQuery = { purpose, sagas, ended_for_ms: afterMs, rows };
    return transport.request<wire.EndedSteps>("POST", path, { body, signal });
  };
  const goesOnAfter = async (ms: number) => {
    await sleep(Math.min(ms, TIMER_MS_MAX), signal).catch(() => undefined);
    return !signal.aborted;
  };
  let pauseMs = Math.min(afterMs / PASSES_PER_PERIOD, SHORT_PAUSE_MS);
  while (await goesOnAfter(pauseMs)) {
    pauseMs = afterMs / PASSES_PER_PERIOD;
    for (const pool of pools) {
      try {
        const periodMs = await pass(pool, "blank", askNode, signal);
        pauseMs = Math.min(pauseMs, periodMs / PASSES_PER_PERIOD);
        await pass(pool, "delete", askNode, signal);
      } catch (error) {
        if (signal.aborted) return;
        warn("HANDFAST_WORKER", `the barrier's old outputs or rows stay: ${messageOf(error)}`);
        pauseMs = Math.min(pauseMs, SHORT_PAUSE_MS);
      }
    }
    pauseMs = Math.max(pauseMs, BETWEEN_PASSES_MS_LEAST);
  }
}

/** One pass over a table. Returns the time after which the node lets rows be blanked. */
async function pass(
  pool: Pool,
  purpose: wire.RowPurpose,
  askNode: AskNode,
  signal: AbortSignal,
): Promise<number> {
  const blanks = purpose === "blank";
  const untilMs = BLANKED_BASE_MS + (blanks ? 0 : Date.now() - BLANKED_ROWS_KEPT_MS);
  let last: RowKey = { seenMs: blanks ? 0 : BLANKED_BASE_MS, gid: "", branch: "" };
  for (;;) {
    const keys = await keysAfter(pool, last, untilMs);
    const rows = keys.map(({ gid, branch }) => ({ gid, branch }));
    const ended = await askNode(purpose, rows);
    if (ended.rows.length > 0) await change(pool, blanks, ended.rows);
    const lastOfFullBatch = keys[BATCH_ROWS - 1];
    if (!lastOfFullBatch) return ended.ended_for_ms;
    last = lastOfFullBatch;
    await sleep(BETWEEN_BATCHES_MS, signal);
  }
}

async function keysAfter(pool: Pool, last: RowKey, untilMs: number): Promise<RowKey[]> {
  const values = [last.seenMs, untilMs, last.seenMs, last.gid, last.branch, BATCH_ROWS];
  const found = await transaction(pool, (db) =>
    execute(db, BARRIER[dialectOf(db)].keys_after[0], values),
  );
  return found.rows.map(([seenMs, gid, branch]) => ({
    seenMs: Number(seenMs),
    gid: text(gid),
    branch: text(branch),
  }));
}

/** Blanks or deletes rows in one transaction. */
async function change(pool: Pool, blanks: boolean, rows: wire.BarrierRow[]): Promise<void> {
  const newValues = blanks ? [Buffer.from(OMITTED_BODY), BLANKED_BASE_MS + Date.now()] : [];
  await transaction(pool, async (db) => {
    const [statement] = BARRIER[dialectOf(db)][blanks ? "blank" : "remove"];
    for (const { gid, branch } of rows) await execute(db, statement, [...newValues, gid, branch]);
  });
}
