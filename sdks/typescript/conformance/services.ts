// The commands for events and services.

import { once } from "node:events";
import type { AddressInfo } from "node:net";

import type { Request, Response } from "express";
import {
  type CalledTransaction,
  type Connection,
  type Handfast,
  LATER,
  type Pool,
  Refusal,
  type ServiceCall,
  barrier,
  localTransaction,
} from "handfast";
import { idempotency, joining, steps } from "handfast/express";

import { Actions } from "./actions.js";
import {
  type Action,
  type Command,
  type Statements,
  failure,
  poolOf,
  runAll,
  runOnPool,
  stop,
} from "./command.js";

export async function append(hf: Handfast, { stream, events }: Command): Promise<object> {
  await hf.events.append(events.map((event) => ({ ...event, stream })));
  return { appended: true };
}

export async function follow(hf: Handfast, command: Command): Promise<object> {
  const data: unknown[] = [];
  for await (const event of hf.events.follow({ prefix: command.stream })) {
    if (event.stream !== command.stream) continue;
    await stop(command, "event");
    if (data.push(event.data) === command.count) break;
  }
  return { data };
}

export async function consume(hf: Handfast, command: Command): Promise<object> {
  const [failed, handled] = [new Set<number>(), new Map<number, unknown>()];
  const enough = new AbortController();
  await hf.events.group(command.group).work(
    ({ position, data }) => {
      if (command.fail_once && !failed.has(position)) {
        failed.add(position);
        throw new Error("the first attempt fails");
      }
      if (handled.set(position, data).size === command.count) enough.abort();
    },
    { signal: enough.signal },
  );
  return { data: [...handled.values()] };
}

export async function project(hf: Handfast, command: Command): Promise<object> {
  const filter = { prefix: command.stream };
  for await (const { data } of hf.events.follow(filter)) {
    if ((data as { n: number }).n === command.until) break;
  }
  const projector = hf.events.projector(poolOf(command.database), {
    name: command.name,
    version: 1,
    tables: [],
    filter,
    async apply(db, events) {
      for (const { data } of events.filter(({ stream }) => stream === command.stream)) {
        await db.query((data as { sql: string }).sql);
        await stop(command, "applied");
      }
    },
  });
  await projector.catchUp();
  return { done: true };
}

interface Body extends Statements {
  refuse?: boolean;
  fail?: boolean;
  status?: number;
  output: unknown;
}

async function work(pool: Pool, db: Connection, body: Body): Promise<unknown> {
  await runAll(db, body.sql ?? [], body.swallow);
  await runOnPool(pool, body);
  if (body.refuse) throw new Refusal({ refused: true });
  if (body.fail) throw failure(body.status);
  return body.output;
}

type JoinedBody = Pick<Command, "joins" | "actions" | "fail"> & {
  status?: number;
  streamed?: Action[];
  stops_url?: string;
};

async function joined(
  hf: Handfast,
  tx: CalledTransaction,
  request: Request,
  response: Response,
): Promise<void> {
  const [body, actions] = [request.body as JoinedBody, new Actions(hf)];
  const pause = async (at: string) =>
    body.stops_url && (await fetch(`${body.stops_url}/${at}`)).text();
  await pause("opened");
  await actions.join(body, tx, pause);
  await actions.run(body.actions, tx);
  if (body.fail) throw new Error("the handler fails");
  await pause("worked");
  const traceparent = request.get("traceparent") ?? null;
  response.status(body.status ?? 200).type("json");
  if (body.streamed) response.write(" ");
  await actions.run(body.streamed, tx);
  response.end(JSON.stringify({ ...actions.result, traceparent }));
}

function keyedBy(hf: Handfast, keys: Command["keys"] = { caller: ["nobody"] }) {
  const { caller, user: header, if_unknown: ifUnknown } = keys;
  return idempotency<Request>(hf, {
    service: "conformance",
    caller,
    user: header === undefined ? undefined : (request) => request.get(header),
    rules: ifUnknown ? [{ route: "POST /keyed", caller, ifUnknown }] : [],
    onError: () => undefined,
  });
}

export async function serve(hf: Handfast, { database, secret, keys }: Command): Promise<object> {
  const { default: express } = await import("express");
  const pool = poolOf(database);
  await barrier.createTable(pool);
  const all = steps({ pool, secret });
  const step = all.handler<Body>(({ db, body }) => work(pool, db, body));
  const app = express().post(["/do", "/undo"], step).get("/ask", all.ask);
  const jobs = new Map<string, { call: ServiceCall; body: Body }>();
  const accept = all.handler<Body>(({ call, body }) => {
    jobs.set(call.gid, { call, body });
    return LATER;
  });
  app.post("/later", accept).post("/jobs/:gid", async (request, response) => {
    const job = jobs.get(request.params.gid);
    if (job) await all.finish(hf, job.call, (db) => work(pool, db, job.body));
    response.status(job ? 200 : 404).end();
  });
  const keyed = keyedBy(hf, keys);
  app.post("/keyed", keyed, express.json(), async (request, response) => {
    await localTransaction(pool, (db) => runAll(db, request.body.sql));
    if (request.body.lock) await hf.withLock(request.body.lock, { waitMs: 0 }, () => undefined);
    response.status(201).json({ nonce: crypto.randomUUID() });
  });
  app.all(
    "/joined",
    express.json(),
    joining(hf, (tx, request: Request, response: Response) => joined(hf, tx, request, response)),
  );
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  return { port: (server.address() as AddressInfo).port };
}
