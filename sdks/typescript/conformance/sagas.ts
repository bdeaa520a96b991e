// The commands for sagas in code.

import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import express from "express";
import {
  type AnySaga,
  type Connection,
  type Handfast,
  LATER,
  type Pool,
  Refusal,
  RetryLater,
  type RunHandle,
  type SagaCall,
  type Worker,
  barrier,
  localTransaction,
  parseJson,
  saga as workerSaga,
  stringifyJson,
  template,
} from "handfast";
import { steps } from "handfast/express";
import pg from "pg";
import { z } from "zod";

import {
  type CodeSaga,
  type Command,
  type Statements,
  endSession,
  failure,
  poolOf,
  runAll,
  runOnPool,
  stop,
} from "./command.js";
import { outcomeOf } from "./outcomes.js";

const Order = z.object({
  note: z.string(),
  count: z.int(),
  price: z
    .string()
    .regex(/^-?\d+(\.\d+)?$/)
    .meta({ examples: ["9.50"] }),
  lines: z.array(z.string()),
});

let worker: Worker | undefined;

interface Instruction extends Statements {
  bad_output?: boolean;
  end?: "commit" | "rollback";
  block_ms?: number;
  hang?: string;
  exit?: boolean;
  await_run?: string;
  start_child?: { saga: string; gid: string };
  pause?: string;
  retry_later_ms?: number;
  refuse?: unknown;
  fail?: boolean;
  status?: number;
  later?: boolean;
  output?: unknown;
}

function circular(): object {
  const value: Record<string, unknown> = {};
  return Object.assign(value, { self: value });
}

/** The function that asks the scenario what to do. */
function hooked(hf: Handfast, pool: Pool, hook: string, about: object) {
  return async ({ db, ...given }: SagaCall & { db?: Connection }): Promise<unknown> => {
    const body = stringifyJson({ ...about, ...given, uuidKey: undefined });
    const response = await fetch(hook, { method: "POST", body });
    const told = parseJson(await response.text()) as Instruction;
    if (db) await runAll(db, told.sql ?? [], told.swallow);
    await runOnPool(pool, told);
    if (db && told.end) await endSession(db, told.end).catch(() => undefined);
    if (told.block_ms) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, told.block_ms);
    if (told.hang) await (await fetch(told.hang)).text();
    if (told.exit) process.exit(1);
    if (told.await_run) await hf.wait(told.await_run, { timeoutMs: Infinity });
    if (told.start_child) await hf.startSaga(told.start_child.saga, { gid: told.start_child.gid });
    if (told.pause) await (await fetch(told.pause)).text();
    if (told.retry_later_ms !== undefined) throw new RetryLater(told.retry_later_ms);
    if ("refuse" in told) throw new Refusal(told.refuse);
    if (told.fail) throw failure(told.status);
    if (told.bad_output) return circular();
    return told.later ? LATER : told.output;
  };
}

function declare(hf: Handfast, command: Command) {
  const { database, secret = false, prefix: sagaPrefix, hook } = command;
  const pool: Pool = database ? poolOf(database) : new pg.Pool();
  const step = steps({ pool, secret, sagaPrefix, onError: () => undefined });
  const one = ({
    name,
    branches,
    in_workers,
    input,
    on_exhausted,
    queue,
    ...settings
  }: CodeSaga): AnySaga => {
    const typed = {
      ...settings,
      onExhausted: on_exhausted,
      queue: queue?.key ? { ...queue, key: template(queue.key) } : queue,
      input: (input ?? Order) as typeof Order,
    };
    const saga = in_workers
      ? workerSaga(name, { ...typed, pool })
      : step.saga(name, { ...typed, resource: "service" });
    for (const { name, function: kind, on_exhausted: onExhausted, ...fields } of branches) {
      const work = (call: string) =>
        hooked(hf, pool, hook, { version: settings.version, step: name, call });
      // The branches are known only now, so their types cannot be followed.
      const own = {
        ...fields,
        onExhausted,
        do: work("do"),
        undo: fields.undo ? work("undo") : undefined,
      } as never;
      if (kind === "transaction") saga.transaction(name, own);
      else if (kind === "external") saga.external(name, own);
      else if (kind === "after_commit") saga.afterCommit(name, own);
      else if (kind === "after_abort") saga.afterAbort(name, own);
      else if (fields.kind === "wait")
        saga.wait(name, { ...fields, undo: fields.undo ? work("undo") : undefined } as never);
      else saga.branch(name, { ...fields, onExhausted } as never, { literalStrings: false });
    }
    return saga;
  };
  const sagas = command.sagas.map(one);
  return { pool, step, sagas, first: sagas[0] as AnySaga };
}

export async function code_definition(hf: Handfast, command: Command): Promise<object> {
  return { definition: declare(hf, command).first.declaration.definition() };
}

export async function code_serve(hf: Handfast, command: Command): Promise<object> {
  const { pool, step, sagas } = declare(hf, command);
  const handler = step.mount(...sagas);
  await barrier.createTable(pool);
  const catchAll: express.ErrorRequestHandler = (error, _request, response, next) =>
    response.headersSent ? next(error) : response.status(error.status ?? 200).json({ ok: false });
  const server = express().use(handler, catchAll).listen(0, "127.0.0.1");
  await once(server, "listening");
  return { port: (server.address() as AddressInfo).port };
}

export function code_register(hf: Handfast, command: Command): Promise<object> {
  const { step, sagas } = declare(hf, command);
  step.mount(...sagas);
  return step.register(hf);
}

export async function code_start(hf: Handfast, command: Command): Promise<object> {
  const { gid, input, delay_ms } = command;
  const run = await hf.startSaga(declare(hf, command).first, { gid, input, delay_ms });
  return { started: run.gid };
}

export async function code_with_commit(hf: Handfast, command: Command): Promise<object> {
  const { pool, first } = declare(hf, command);
  const ownError = failure();
  let run: RunHandle<unknown> | undefined;
  await localTransaction(pool, async (db) => {
    const outbox = hf.withCommit(db);
    for (const { do: kind, gid, input, name, data, reason, resource, type } of command.requests) {
      if (kind === "start") run = await outbox.startSaga(first, { gid, input });
      else if (kind === "signal") await outbox.signal(gid, name, data);
      else if (kind === "cancel") await outbox.cancel(gid, { reason });
      else await outbox.deliver(resource, { gid, message: { type, data } });
    }
    if (command.fail) throw ownError;
  }).catch((error: unknown) => {
    if (error !== ownError) throw error;
  });
  if (!run || command.wait_ms === undefined) return { done: true };
  await stop(command, "ended");
  return outcomeOf(hf, run.result({ timeoutMs: command.wait_ms }));
}

export function code_run(hf: Handfast, command: Command): Promise<object> {
  const { gid, input } = command;
  return outcomeOf(hf, hf.saga(declare(hf, command).first, { gid, input }));
}

export async function code_work(hf: Handfast, command: Command): Promise<object> {
  const options = {
    concurrency: command.concurrency,
    graceMs: command.grace_ms,
    removeBarrierRowsAfterMs: command.remove_rows_after_ms,
    onError: () => undefined,
  };
  const starting = hf.worker(declare(hf, command).sagas, options);
  // Without `startWithoutNode`, this SDK waits for the node where others fail.
  const timeout = sleep(command.timeout_ms ?? 600_000, undefined, { ref: false });
  worker = await Promise.race([starting.start(), timeout]);
  if (!worker) {
    await starting.stop({ graceMs: 0 });
    throw new Error("the worker still waits for the node");
  }
  return { working: true };
}

export async function code_stop(): Promise<object> {
  await worker?.stop();
  return { working: false };
}

export async function code_list(hf: Handfast, command: Command): Promise<object> {
  const gids: string[] = [];
  for await (const { gid } of hf.listRuns({ saga: command.name })) gids.push(gid);
  return { gids };
}

export async function code_erase(hf: Handfast, { gid, name }: Command): Promise<object> {
  const target = gid ? { gid } : { labels: { customer: name } };
  const { erased, unfinished } = await hf.erase({ ...target, reason: "on request" });
  return { erased, unfinished: Object.keys(unfinished) };
}
