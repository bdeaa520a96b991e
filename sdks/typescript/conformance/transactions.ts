// The commands for transactions and locks.

import { once } from "node:events";

import {
  FencedOff,
  type Handfast,
  type Pool,
  type Transaction,
  barrier,
  createFenceTable,
  guard,
  localTransaction,
} from "handfast";

import { Actions } from "./actions.js";
import { type Command, poolOf, runAll, stop } from "./command.js";
import { outcomeOf } from "./outcomes.js";

export function submit(hf: Handfast, { gid, input, branches }: Command): Promise<object> {
  return outcomeOf(hf, hf.run({ gid, input, branches }));
}

export function saga(hf: Handfast, { name, gid, input }: Command): Promise<object> {
  return outcomeOf(hf, hf.saga(name, { gid, input }));
}

export async function start(hf: Handfast, { gid, input, branches }: Command): Promise<object> {
  return { started: (await hf.start({ gid, input, branches })).gid };
}

export function wait(hf: Handfast, { gid = "", wait_ms }: Command): Promise<object> {
  return outcomeOf(hf, hf.wait(gid, { timeoutMs: wait_ms }));
}

export function signal(hf: Handfast, { gid = "", name, data }: Command): Promise<object> {
  return hf.signal(gid, name, data);
}

export function cancel(hf: Handfast, { gid = "", branch }: Command): Promise<object> {
  return hf.cancel(gid, branch);
}

export async function cancel_run(hf: Handfast, { gid = "", name = "" }: Command): Promise<object> {
  await hf.getRun(name, gid).cancel();
  return { cancelled: true };
}

export async function session(hf: Handfast, command: Command): Promise<object> {
  let gid: string | undefined;
  let [actions, runs] = [new Actions(hf), 0];
  const block = async (tx: Transaction): Promise<void> => {
    [gid, actions, runs] = [tx.gid, new Actions(hf), runs + 1];
    await stop(command, "opened");
    await actions.join(command, tx, (at) => stop(command, at));
    for (const branch of command.branches ?? []) await tx.add(branch);
    await actions.run(command.actions, tx);
    if (command.fail) throw new Error("the block fails");
    await stop(command, "worked");
    // A promise cannot be cancelled; an aborted signal makes the block throw.
    if (command.cancel) AbortSignal.abort().throwIfAborted();
  };
  const { attempts, isolation } = command;
  const sessions = command.declare ? command.joins.map(({ resource }) => resource) : undefined;
  const options = { deadlineMs: command.deadline_ms, isolation, sessions };
  const running = attempts
    ? hf.retry(command.gid ?? crypto.randomUUID(), block, { ...options, attempts })
    : hf.transaction(command.gid, block, options);
  const outcome = await outcomeOf(hf, running, () => gid);
  if (command.cancel) return { cancelled: true };
  const counts = { ran: runs > 0, ...(attempts && { runs }) };
  return { ...outcome, ...counts, ...(command.actions && actions.result) };
}

export async function snapshot(hf: Handfast, { branches }: Command): Promise<object> {
  return { results: (await hf.run({ isolation: "snapshot", branches })).transaction?.results };
}

export function cut(hf: Handfast, command: Command): Promise<object> {
  const resources = command.joins.map(({ resource }) => resource);
  return hf.snapshot([...resources, "events"], async (taken) => {
    await stop(command, "taken");
    const values: number[] = [];
    for (const { resource, database, sql } of command.joins) {
      const db = await taken.join(resource, poolOf(database));
      for (const statement of sql) {
        const { rows } = (await db.query(statement)) as { rows: object[] };
        values.push(...rows.flatMap(Object.values).map(Number));
      }
    }
    if (command.fail) throw new Error("the block fails");
    return { values, position: taken.position() };
  });
}

/** A pool that calls `before` when the first connection is taken from it. */
function pausing(pool: Pool, before: () => Promise<void>): Pool {
  let paused: Promise<void> | undefined;
  const after = () => (paused ??= before());
  return "getConnection" in pool
    ? Object.create(pool, {
        getConnection: { value: () => after().then(() => pool.getConnection()) },
      })
    : Object.create(pool, { connect: { value: () => after().then(() => pool.connect()) } });
}

export async function outbox(hf: Handfast, command: Command): Promise<object> {
  const { gid, ask, resource, type, data } = command;
  await barrier.createTable(poolOf(command.database));
  const pool = pausing(poolOf(command.database), () => stop(command, "opened"));
  const deliver = [{ name: "tell", resource, message: { type, data } }];
  const options = { ask, deliver, deadlineMs: command.deadline_ms };
  const actions = new Actions(hf);
  const running = hf.outbox(gid, pool, options, async (db, outbox) => {
    await runAll(db, command.sql);
    actions.connections.set(undefined, db);
    await actions.run(command.actions, outbox);
    if (command.fail) throw new Error("the work fails");
    await stop(command, "worked");
  });
  const outcome = await outcomeOf(hf, running, () => gid);
  return { ...outcome, ...(command.actions && actions.result) };
}

export async function lock(hf: Handfast, command: Command): Promise<object> {
  const pool = poolOf(command.database);
  await createFenceTable(pool);
  const lease = await hf.lock(command.name, {
    ttlMs: command.ttl_ms,
    waitMs: command.wait_ms,
  });
  await stop(command, "held");
  if (command.until_lost && lease.held) await once(lease.signal, "abort");
  const wrote = await localTransaction(pool, async (db) => {
    await guard(db, lease);
    await runAll(db, command.sql);
    return true;
  }).catch(async (error: unknown) => {
    if (error instanceof FencedOff) return false;
    await lease.release();
    throw error;
  });
  const lost = !lease.held;
  await lease.release();
  return { token: lease.token, lost, wrote };
}
