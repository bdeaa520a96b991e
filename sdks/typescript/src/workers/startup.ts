/** What a worker checks and prepares before it takes calls. */

import type { EventEmitter } from "node:events";

import { Backoff } from "../link/backoff.js";
import { createTable } from "../barrier.js";
import { type Pool, transaction } from "../database.js";
import { isOutage } from "../link/retry.js";
import { warn } from "../log.js";
import { type Declaration, addVersion } from "../sagas/declaration.js";
import { register } from "../sagas/register.js";
import type { AnySaga } from "../sagas/saga.js";
import { targetOf } from "../session/joinable.js";
import type { Transport } from "../link/transport.js";
import { PAUSE_MS_MAX, type WorkerLink } from "./link.js";

/** The sagas of one worker. */
export interface WorkerSagas {
  readonly resource: string;
  readonly byLabel: ReadonlyMap<string, Declaration>;
  /** The `concurrency` of the steps that have one, by names such as `order@1/mail`. */
  readonly stepLimits: ReadonlyMap<string, number>;
}

/** @throws TypeError if one worker cannot run these sagas. */
export function checkSagas(sagas: readonly AnySaga[]): WorkerSagas {
  const resource = sagas[0]?.declaration?.resource;
  if (resource === undefined) throw new TypeError("a worker needs a saga, or a list of sagas");
  const byLabel = new Map<string, Declaration>();
  const stepLimits = new Map<string, number>();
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
    const [isolated] = [...saga.functions].find(([, { isolation }]) => isolation) ?? [];
    if (isolated !== undefined && !saga.pool) {
      const cure = "give the saga a `pool`, or remove the option";
      throw mistake(`has \`isolation\` on \`${isolated}\`, which needs a database: ${cure}`);
    }
    addVersion(byLabel, saga);
    for (const [name, { concurrency }] of saga.functions) {
      if (concurrency !== undefined) stepLimits.set(`${saga.label}/${name}`, concurrency);
    }
  }
  return { resource, byLabel, stepLimits };
}

/** Without a listener, a pool of `pg` ends the process when the server ends an idle connection. */
export function listenForPoolErrors({ byLabel }: WorkerSagas): void {
  for (const { pool } of byLabel.values()) {
    if (!pool || !("totalCount" in pool)) continue;
    const events = pool as Partial<EventEmitter>;
    if (events.listenerCount?.("error") !== 0) continue;
    events.on?.("error", ({ message }: Error) => {
      warn("HANDFAST_WORKER", `an idle database connection has ended, and is replaced: ${message}`);
    });
  }
}

/** The databases in which the worker's functions have rows of the barrier. */
export function barrierPools({ byLabel }: WorkerSagas): Set<Pool> {
  const usesBarrier = ({ functions }: Declaration) =>
    [...functions.values()].some(({ kind }) => kind !== "external");
  return new Set([...byLabel.values()].filter(usesBarrier).flatMap(({ pool }) => pool ?? []));
}

/** Creates the barrier's table in each database that needs it. */
export async function installBarriers(sagas: WorkerSagas): Promise<void> {
  for (const pool of barrierPools(sagas)) {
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
  { byLabel, stepLimits }: WorkerSagas,
  signal: AbortSignal,
  onWait: () => void,
): Promise<void> {
  const check = { take: 0, take_by_step: Object.fromEntries(stepLimits), wait_ms: 0, running: [] };
  for (const backoff = new Backoff(20, PAUSE_MS_MAX); ; await backoff.wait(signal)) {
    if (!(await link.poll(check, signal))) {
      onWait();
      continue;
    }
    try {
      await register(transport, [...byLabel.values()]);
      return;
    } catch (error) {
      if (!isOutage(error)) throw error;
      link.noteOutage(error.message);
      onWait();
    }
  }
}
