// What the tests of the service side share.

import { execFile } from "node:child_process";
import type { RequestListener } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";

import type { Pool } from "../../src/index.js";
import type { TestDatabase } from "../support/databases.js";
import { needsMysql, needsPostgres, newMysql, newPostgres } from "../support/databases.js";

export type Database = TestDatabase<Pool>;

export const DATABASES = [
  { name: "PostgreSQL", needs: needsPostgres, open: (): Promise<Database> => newPostgres() },
  { name: "MySQL", needs: needsMysql, open: (): Promise<Database> => newMysql() },
];

/** The first value that a query returns, as a number. */
export async function number(db: Database, sql: string): Promise<number> {
  return Number(Object.values((await db.rows(sql))[0]!)[0]);
}

/** Runs the command, and returns its exit code and all that it printed. */
export function handfast(args: string[], env = {}): Promise<{ code: unknown; text: string }> {
  const binary = process.env.HANDFAST_BINARY || "handfast";
  return new Promise((resolve) =>
    execFile(binary, args, { env: { ...process.env, ...env } }, (error, out, err) =>
      resolve({ code: error?.code ?? 0, text: out + err }),
    ),
  );
}

/** Serves a `Request`/`Response` handler, as a framework does. */
export function listener(handler: (request: Request) => Promise<Response>): RequestListener {
  return async (incoming, outgoing) => {
    const { method, url, headers } = incoming;
    const body = method === "GET" ? null : Readable.toWeb(incoming);
    const init = { method, headers, body, duplex: "half" } as RequestInit;
    try {
      const response = await handler(new Request(`http://127.0.0.1${url}`, init));
      outgoing.writeHead(response.status, [...response.headers].flat());
      await pipeline(response.body ?? [], outgoing);
    } catch {
      if (!outgoing.headersSent) outgoing.writeHead(500).end();
    }
  };
}

/** The node's unsigned call of the function at a path such as `order/1/charge`. */
export function sagaCall(
  path: string,
  { gid = "g", kind = "do", input = {} as unknown, base = "http://127.0.0.1" } = {},
): Request {
  const headers = {
    ...{ "handfast-transaction": gid, "handfast-branch": "a", "handfast-call": kind },
    ...{ "handfast-attempt": "1", "idempotency-key": "k" },
  };
  const body = JSON.stringify({ input });
  return new Request(`${base}/handfast/sagas/${path}`, { method: "POST", headers, body });
}

/** A promise, and the function that resolves it. */
export function gate(): { opened: Promise<void>; open: () => void } {
  let open!: () => void;
  return { opened: new Promise((resolve) => (open = resolve)), open };
}

/** Numbers below a bound, the same in every run. */
export function seeded(seed: number): (bound: number) => number {
  return (bound) => ((seed = (Math.imul(seed, 1103515245) + 12345) >>> 0) >>> 8) % bound;
}
