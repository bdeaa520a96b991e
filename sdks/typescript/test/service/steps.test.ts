import assert from "node:assert/strict";
import type { RequestListener } from "node:http";
import { describe, test } from "node:test";
import express from "express";

import * as forExpress from "../../src/express.js";
import type { Pool, Step, Steps } from "../../src/index.js";
import { AbortedError, barrier, createFenceTable, Refusal } from "../../src/index.js";
import { startNode } from "../../src/testing.js";
import * as forWeb from "../../src/web.js";
import { serve } from "../support/http.js";
import { DATABASES, type Database, handfast, listener, number } from "./support.js";

const SECRET = "0123456789abcdef";
const balance = (db: Database) => number(db, "SELECT n FROM balance");

function routes<R, H>(steps: Steps<Pool, R, H>): Record<string, H> {
  const add =
    (sign: number) =>
    async ({ db, body }: Step<Pool, { n: number; echo?: unknown }, R>) => {
      await db.query(`UPDATE balance SET n = n + ${sign * Number(body.n)}`);
      if (body.n > 100) throw new Refusal({ why: "too much" });
      return { echo: body.echo, nonce: Math.random() };
    };
  return {
    do: steps.handler(add(1)),
    undo: steps.handler(add(-1)),
    confirm: steps.handler(() => undefined),
    fenced: steps.handler(add(1), { fenced: true }),
    commits: steps.handler(async ({ db }) => {
      await db.query("UPDATE balance SET n = 99");
      await db.query("COMMIT");
    }),
    ask: steps.ask,
  };
}

const FRAMEWORKS = {
  Express(db: Database, secret: string | false): RequestListener {
    const router = express.Router();
    const all = routes(forExpress.steps({ pool: db.pool, secret }));
    for (const [path, handler] of Object.entries(all)) router.post(`/${path}`, handler);
    router.get("/state", async (_, response) => response.json(await balance(db)));
    return express().use("/base", router);
  },
  web(db: Database, secret: string | false): RequestListener {
    const all = routes(forWeb.steps({ pool: db.pool, secret }));
    return listener(async (request) => {
      const handler = all[new URL(request.url).pathname.slice("/base/".length)];
      return handler ? handler(request) : Response.json(await balance(db));
    });
  },
};

async function bank(open: () => Promise<Database>): Promise<Database> {
  const db = await open();
  await Promise.all([barrier.createTable(db.pool), createFenceTable(db.pool)]);
  await db.rows("CREATE TABLE balance (n int)");
  await db.rows("INSERT INTO balance VALUES (0)");
  return db;
}

for (const [framework, application] of Object.entries(FRAMEWORKS)) {
  for (const { name, needs, open } of DATABASES) {
    describe(`steps for ${framework} on ${name}`, needs, () => {
      test("pass `handfast check service`", async () => {
        await using db = await bank(open);
        await using service = await serve(application(db, SECRET));
        const check = ["check", "service", `${service.url}/base`, "--state", "GET /state"];
        check.push("--body", '{"n":5}', "--undo-body", '{"n":5}', "--signing-secret-env", "SECRET");
        for (const calls of [
          ["--do", "POST /do", "--undo", "POST /undo"],
          ["--try", "POST /do", "--confirm", "POST /confirm", "--cancel", "POST /undo"],
        ]) {
          const { code, text } = await handfast([...check, ...calls], { SECRET });
          assert.equal(code, 0, text);
        }
      });

      test("serve the node's signed calls, and no others", async () => {
        await using db = await bank(open);
        await using service = await serve(application(db, SECRET));
        await using node = await startNode({
          resources: { bank: `service+${service.url}/base` },
          settings: { "resources.bank.signing_secret_env": "SECRET" },
          env: { SECRET },
        });
        const step = (name: string, path: string, body: object, more = {}) => ({
          ...{ name, resource: "bank", kind: "step" as const, ...more },
          do: { call: `POST ${path}`, body },
          undo: { call: "POST /undo", body },
        });
        const run = (...branches: ReturnType<typeof step>[]) =>
          node.client.run({ branches, ack: "applied" });
        const echo = 9007199254740993n;
        const done = await run(step("a", "/do?x=%20y", { n: 7, echo }));
        assert.equal(done.output<{ echo: bigint }>("a").echo, echo);
        const refused = await run(step("a", "/do", { n: 101 })).catch((error) => error);
        assert.ok(refused instanceof AbortedError);
        assert.deepEqual(refused.body, { why: "too much" });

        const fenced = (token: number) =>
          run(step("a", "/fenced", { n: 1 }, { fence: { lock: "café", token } }));
        await fenced(8);
        await assert.rejects(fenced(7), (error: AbortedError) =>
          /fenced_off/.test(JSON.stringify(error.body)),
        );

        const unsigned = await fetch(`${service.url}/base/do`, { method: "POST", body: '{"n":1}' });
        assert.equal(unsigned.status, 401);
        assert.equal(await balance(db), 8);
      });
    });
  }
}

describe("a step in Express", DATABASES[0]!.needs, () => {
  test("refuses a consumed body, its own COMMIT, and a call of the wrong kind", async () => {
    await using db = await bank(DATABASES[0]!.open);
    const {
      do: handler,
      ask,
      commits,
    } = routes(forExpress.steps({ pool: db.pool, secret: false }));
    const app = express().set("env", "test");
    app.post("/kept", express.json({ verify: forExpress.keepBody }), handler!);
    app.post("/lost", express.json(), handler!).post("/ask", ask!).post("/commits", commits!);
    await using service = await serve(app);
    const post = (path: string, kind = "do") => {
      const headers = {
        ...{ "handfast-transaction": "g", "handfast-branch": "b", "handfast-call": kind },
        ...{ "handfast-attempt": "1", "idempotency-key": "k", "content-type": "application/json" },
      };
      return fetch(service.url + path, { method: "POST", headers, body: '{"n":3}' });
    };
    assert.match(await (await post("/lost")).text(), /verify: keepBody/);
    assert.match(await (await post("/commits")).text(), /`COMMIT` is not allowed/);
    assert.equal((await post("/kept")).status, 200);
    assert.equal(await balance(db), 3);
    const asked = await post("/ask", "ask");
    assert.deepEqual([asked.status, asked.headers.get("handfast-answer")], [409, "refused"]);
    assert.deepEqual(
      [(await post("/ask")).status, (await post("/kept", "ask")).status],
      [400, 400],
    );
  });
});
