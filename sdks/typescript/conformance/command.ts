// What all commands share. The protocol is in sdks/conformance/README.md.

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

import {
  type Connection,
  type Edition,
  Handfast,
  type Pool,
  outsideTransaction,
  stringifyJson,
  type wire,
} from "handfast";
import type mysql from "mysql2/promise";
import type pg from "pg";

/** Application code that catches every error. */
export interface Action {
  id: string;
  do: "sql" | "commit" | "rollback" | "deliver" | "step" | "savepoint" | "call" | "start_saga";
  join?: string;
  database?: string;
  outside?: boolean;
  saga: string;
  gid: string;
  statement: string;
  resource: string;
  type: string;
  data: object;
  templates?: Record<string, [string, string]>;
  actions: Action[];
  beside?: Action[];
  fail?: boolean;
  url: string;
  body: unknown;
  times?: number;
  report?: boolean;
}

/** A command of the decider. */
export interface Change {
  stream: string;
  amount: number;
  subject?: string;
  name?: string;
}

/** A saga in code. */
export interface CodeSaga {
  name: string;
  version: number;
  deadline_ms: number;
  in_workers?: boolean;
  input?: Record<string, unknown>;
  branches: (wire.Branch & { function?: string; on_exhausted?: wire.OnExhausted })[];
  edition?: Edition;
  on_exhausted?: wire.OnExhausted;
  queue?: { key?: string; concurrency?: number };
}

/** A request for the outbox table. */
export interface OutboxRequest {
  do: "start" | "signal" | "cancel" | "deliver";
  gid: string;
  input: Record<string, unknown>;
  name: string;
  data: unknown;
  reason: string;
  resource: string;
  type: string;
}

/** The fields of all commands; each has only its own. */
export interface Command {
  op: string;
  concurrency?: number;
  grace_ms?: number;
  remove_rows_after_ms?: number;
  stops?: string[];
  timeout_ms?: number;
  traceparent?: string;
  literal?: boolean;
  start_without_node?: boolean;
  fail_fast?: boolean;
  actions?: Action[];
  cancel?: boolean;
  gid?: string;
  input?: Record<string, unknown>;
  branches?: wire.Branch[];
  name: string;
  deadline_ms: number;
  joins: { resource: string; database: string; sql: string[] }[];
  isolation?: "serializable";
  declare?: boolean;
  attempts?: number;
  swallow?: boolean;
  fail?: boolean;
  database: string;
  sql: string[];
  ask: wire.Ask;
  resource: string;
  type: string;
  data: unknown;
  ttl_ms: number;
  wait_ms: number;
  until_lost?: boolean;
  stream: string;
  events: { id: string; type: string; data: unknown }[];
  count: number;
  group: string;
  fail_once?: boolean;
  until: number;
  secret: string;
  keys?: { caller?: string[]; user?: string; if_unknown?: "run" };
  branch: string;
  definition: wire.FlowDefinition;
  start?: "start" | "end" | number;
  state?: wire.FlowState;
  correlationid: string;
  token?: string;
  token_file?: string;
  prefix: string;
  sagas: CodeSaga[];
  hook: string;
  delay_ms?: number;
  requests: OutboxRequest[];
  id: string;
  command: Change;
  commands: Change[];
  snapshots?: { format: string; every?: number };
  version?: number;
  position?: number;
  at_ms?: number;
  since_ms?: number;
  until_ms?: number;
}

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const pools = new Map<string, Pool>();
const sharedClients = new Map<string, Handfast>();

export async function readLine(): Promise<string> {
  const line = await lines.next();
  return line.done ? process.exit(0) : line.value;
}

export function write(value: unknown): void {
  console.log(stringifyJson(value));
}

export async function stop(command: Command, at: string): Promise<void> {
  if (!command.stops?.includes(at)) return;
  write({ at });
  await readLine();
}

/** Commands with equal options share a client if they need its lease, or its view of the node. */
export function client(command: Command): Handfast {
  if (command.op !== "session" && !command.fail_fast) return newClient(command);
  const { timeout_ms, traceparent, literal, token, token_file } = command;
  const outageOptions = [command.start_without_node, command.fail_fast];
  const key = JSON.stringify([timeout_ms, traceparent, literal, token, token_file, outageOptions]);
  const found = sharedClients.get(key) ?? newClient(command);
  sharedClients.set(key, found);
  return found;
}

function newClient(command: Command): Handfast {
  const { timeout_ms, traceparent, literal, token, token_file } = command;
  const { HANDFAST_URL = "", HANDFAST_TOKEN } = process.env;
  return new Handfast(HANDFAST_URL, {
    ...(token_file ? { tokenFile: token_file } : { token: token ?? HANDFAST_TOKEN }),
    literalStrings: literal,
    timeoutMs: timeout_ms,
    startWithoutNode: command.start_without_node,
    failFast: command.fail_fast,
    trace: () => ({ traceparent }),
  });
}

/** Loads the driver only now, because many programs need none. */
function newPool(url: string): Pool {
  const load = createRequire(import.meta.url);
  if (url.startsWith("mysql")) return (load("mysql2/promise") as typeof mysql).createPool(url);
  const { Pool } = load("pg") as typeof pg;
  return new Pool({ connectionString: url }).on("error", () => undefined);
}

export function poolOf(url: string): Pool {
  const pool = pools.get(url) ?? newPool(url);
  pools.set(url, pool);
  return pool;
}

/** The application's own error. Express responds with its `status`. */
export function failure(status?: number): Error {
  return Object.assign(new Error("the application fails"), { status });
}

/** Calls the session's own method, or else sends the statement. */
export function endSession(db: Connection, end: "commit" | "rollback"): Promise<unknown> {
  const methods = db as Partial<Record<typeof end, () => Promise<unknown>>>;
  return methods[end]?.() ?? db.query(end.toUpperCase());
}

export async function runAll(db: Connection, statements: string[], swallow = false): Promise<void> {
  for (const statement of statements) {
    await db.query(statement).catch((error: unknown) => {
      if (!swallow) throw error;
    });
  }
}

/** What a step or a handler is told to do in its database. */
export interface Statements {
  sql?: string[];
  swallow?: boolean;
  pool_sql?: string[];
  outside?: boolean;
}

export function maybeOutside<T>(
  isOutside: boolean | undefined,
  work: () => Promise<T>,
): Promise<T> {
  return isOutside ? outsideTransaction(work) : work();
}

/** Writes as code does that knows nothing of the step. */
export function runOnPool(pool: Pool, { pool_sql = [], outside }: Statements): Promise<void> {
  return maybeOutside(outside, () => runAll(pool as unknown as Connection, pool_sql));
}
