/** What a worker checks and prepares before it takes calls. */

import { Backoff } from "../backoff.js";
import { createTable } from "../barrier.js";
import { type Pool, transaction } from "../database.js";
import { ProblemError, UnknownError, UnreachableError } from "../errors.js";
import { type Declaration, addVersion } from "../sagas/declaration.js";
import { register } from "../sagas/register.js";
import type { AnySaga } from "../sagas/saga.js";
import { targetOf } from "../session/joinable.js";
import type { Transport } from "../transport.js";
import { PAUSE_MS_MAX, type WorkerLink } from "./link.js";

/** The sagas of one worker. */
export interface WorkerSagas {
  readonly resource: string;
  readonly byLabel: ReadonlyMap<string, Declaration>;
}

/** @throws TypeError if one worker cannot run these sagas. */
export function checkSagas(sagas: readonly AnySaga[]): WorkerSagas {
  const resource = sagas[0]?.declaration?.resource;
  if (resource === undefined) throw new TypeError("a worker needs a saga, or a list of sagas");
  const byLabel = new Map<string, Declaration>();
  for (const { declaration: saga } of sagas) {
    const mistake = (why: string) => new TypeError(`saga ${saga.label} ${why}`);
    if (!saga.isInWorkers) {
      throw mistake(
        'runs on a route: mount it, or declare a new version with `saga` of "handfast"',
      );
    }
    if (saga.resource !== resource) {
      throw mistake(
        `runs at \`${saga.resource}\`, not \`${resource}\`: give it a worker of its own`,
      );
    }
    const [step] = [...saga.functions].find(([, { kind }]) => kind === "transaction") ?? [];
    if (step !== undefined && !saga.pool) {
      const cure = "give the saga a `pool`, or make the step `external`";
      throw mistake(`has the transaction step \`${step}\`, which needs a database: ${cure}`);
    }
    addVersion(byLabel, saga);
  }
  return { resource, byLabel };
}

/** Creates the barrier's table in each database that needs it. */
export async function installBarriers({ byLabel }: WorkerSagas): Promise<void> {
  const usesBarrier = ({ functions }: Declaration) =>
    [...functions.values()].some(({ kind }) => kind !== "external");
  const pools = [...byLabel.values()].filter(usesBarrier).flatMap(({ pool }) => pool ?? []);
  for (const pool of new Set(pools)) {
    await targetOf(pool);
    // Even with IF NOT EXISTS, creating needs rights, and waits for all running transaction steps.
    if (!(await hasBarrier(pool))) await createTable(pool);
  }
}

function hasBarrier(pool: Pool): Promise<boolean> {
  return transaction(pool, (db) => db.query("SELECT gid FROM handfast_barrier WHERE 1 = 0")).then(
    () => true,
    () => false,
  );
}

/** Waits until the node accepts the worker, and then registers the sagas. */
export async function registerWorker(
  transport: Transport,
  link: WorkerLink,
  { byLabel }: WorkerSagas,
  signal: AbortSignal,
): Promise<void> {
  for (const backoff = new Backoff(20, PAUSE_MS_MAX); ; await backoff.wait(signal)) {
    if (!(await link.poll({ take: 0, wait_ms: 0, running: [] }, signal))) continue;
    try {
      await register(transport, [...byLabel.values()]);
      return;
    } catch (error) {
      const isBusy = error instanceof ProblemError && (error.status >= 500 || error.status === 429);
      if (!isBusy && !(error instanceof UnreachableError || error instanceof UnknownError))
        throw error;
      link.noteOutage(error.message);
    }
  }
}
