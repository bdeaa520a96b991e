// The results and guards of a saga's functions, called as the node calls them.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import axios from "axios";
import express from "express";
import pg from "pg";
import { z } from "zod";

import * as forExpress from "../../src/express.js";
import { BadCall, type Connection, barrier, outsideTransaction } from "../../src/index.js";
import { Refusal, steps } from "../../src/web.js";
import { needsMysql, needsPostgres, newMysql, newPostgres } from "../support/databases.js";
import { serve } from "../support/http.js";
import { DATABASES, type Database, gate, number, sagaCall } from "./support.js";

const SETTINGS = { version: 1, resource: "shop" };
const QUIET = { secret: false, onError: () => undefined } as const;
const COUNT = "SELECT count(*) FROM entry";
const INSERT = "INSERT INTO entry VALUES (1)";

const shown = ({ status, headers }: Response) => `${status} ${headers.get("handfast-answer")}`;

async function prepared<D extends Database>(open: () => Promise<D>): Promise<D> {
  const db = await open();
  await barrier.createTable(db.pool);
  await db.rows("CREATE TABLE entry (n int)");
  return db;
}

test("no error of a function gets its status from Express", needsPostgres, async (t) => {
  const printed = t.mock.method(console, "error", () => undefined);
  await using db = await prepared(newPostgres);
  await using provider = await serve((_, response) => response.writeHead(422).end());
  const headers = { authorization: "Bearer hidden" };
  const works = [
    () => axios.post(provider.url, {}, { headers, proxy: false }),
    () => Promise.reject(new BadCall("hidden")),
  ];
  const step = forExpress.steps({ pool: db.pool, secret: false });
  const saga = step
    .saga("s", { ...SETTINGS, input: z.int() })
    .external("a", { do: ({ input }) => works[input]!() });
  await using server = await serve(express().use(step.mount(saga)));
  for (const input of works.keys()) {
    const response = await fetch(sagaCall("s/1/a", { input, base: server.url }));
    assert.equal(shown(response), "500 failed");
    assert.doesNotMatch(await response.text(), /hidden/);
  }
  const line = String(printed.mock.calls[0]?.arguments);
  assert.match(line, /attempt 1 of the do of `a` in g has failed: AxiosError.*422\n +at /);
  assert.doesNotMatch(line, /hidden/);
});

test("an external function holds no connection, and its writes stay", needsPostgres, async () => {
  await using db = await prepared(newPostgres);
  const pool = new pg.Pool({ connectionString: db.url, max: 1 });
  const step = steps({ pool, ...QUIET });
  const saga = step
    .saga("s", SETTINGS)
    .external("a", { do: () => pool.query(INSERT).then(() => assert.fail("no receipt")) });
  const response = await step.mount(saga)(sagaCall("s/1/a"));
  await pool.end();
  assert.deepEqual([shown(response), await number(db, COUNT)], ["500 failed", 1]);
});

test("a returned refusal or failed response is no success", needsPostgres, async () => {
  await using db = await prepared(newPostgres);
  const work = (status: number) => (status ? new Response(null, { status }) : new Refusal());
  const step = steps({ pool: db.pool, ...QUIET });
  const saga = step
    .saga("s", { ...SETTINGS, input: z.int() })
    .external("a", { do: ({ input }) => work(input), undo: ({ input }) => work(input) });
  const plain = step.handler<{ input: number }>(({ body }) => work(body.input));
  for (const [gid, handler] of Object.entries({ saga: step.mount(saga), plain })) {
    const statuses = async (kind: string, ...inputs: number[]) => {
      const all: number[] = [];
      for (const input of inputs) {
        all.push((await handler(sagaCall("s/1/a", { gid, kind, input }))).status);
      }
      return all;
    };
    assert.deepEqual(await statuses("do", 0, 404, 503, 201), [500, 500, 500, 200]);
    assert.deepEqual(await statuses("undo", 0, 503, 404), [500, 500, 200]);
  }
});

for (const { name, needs, open } of DATABASES) {
  describe(`on ${name}`, needs, () => {
    test("a late attempt is undone after the undo that is running", async () => {
      await using db = await prepared(open);
      const [began, resumed, undoing, undone] = [gate(), gate(), gate(), gate()];
      const outputs: unknown[] = [];
      const gates = [() => (began.open(), resumed.opened.then(() => 1)), () => 2];
      const step = steps({ pool: db.pool, ...QUIET });
      const saga = step.saga("s", SETTINGS).external("a", {
        do: () => gates.shift()!(),
        undo: ({ output }) => (outputs.push(output), undoing.open(), undone.opened),
      });
      const call = (kind: string) => step.mount(saga)(sagaCall("s/1/a", { kind })).then(shown);
      const late = call("do");
      await began.opened;
      // As if the process had been paused, and its lease had been taken over.
      await db.rows("UPDATE handfast_barrier SET ended_answer = NULL");
      assert.equal(await call("do"), "200 done");
      const undo = call("undo");
      await undoing.opened;
      resumed.open();
      assert.equal(await call("undo"), "425 in-progress");
      undone.open();
      assert.deepEqual([await undo, await late, outputs], ["200 done", "409 refused", [2, 1]]);
    });

    test("a handler's work in `outsideTransaction` is independent of its refusal", async () => {
      await using db = await prepared(open);
      const handler = steps({ pool: db.pool, ...QUIET }).handler(async () => {
        await assert.rejects(outsideTransaction(() => db.rows("SELECT * FROM missing")));
        await outsideTransaction(() => db.rows(INSERT));
        await db.rows(INSERT);
        throw new Refusal();
      });
      assert.match(shown(await handler(sagaCall("a"))), /refused/);
      assert.equal(await number(db, COUNT), 1);
    });

    test("a handler's pool writes behind the barrier, and by itself later", async () => {
      await using db = await prepared(open);
      await db.rows("CREATE TABLE written (n int)");
      const responded = gate();
      let later: Promise<unknown> | undefined;
      let failures = 2;
      const handler = steps({ pool: db.pool, ...QUIET }).handler(async () => {
        await db.rows("INSERT INTO written VALUES (1)");
        if (failures-- > 0) throw new Error("not yet");
        later = responded.opened.then(() => db.rows("INSERT INTO written VALUES (10)"));
      });
      for (const expected of ["500 failed", "500 failed", "200 done"]) {
        assert.equal(shown(await handler(sagaCall("a"))), expected);
      }
      responded.open();
      await later;
      assert.equal(await number(db, "SELECT sum(n) FROM written"), 11);
    });

    test("a transaction function's statements count although they are not awaited", async () => {
      await using db = await prepared(open);
      const step = steps({ pool: db.pool, ...QUIET });
      const saga = step.saga("s", SETTINGS).transaction("a", {
        do: () => void db.rows(INSERT).then(() => db.rows(INSERT)),
      });
      const response = await step.mount(saga)(sagaCall("s/1/a"));
      assert.deepEqual([shown(response), await number(db, COUNT)], ["200 done", 2]);
    });
  });
}

test("a commit in MySQL is refused, or else never repeated or hidden", needsMysql, async () => {
  await using db = await prepared(newMysql);
  await db.rows("CREATE PROCEDURE commits() COMMIT");
  const write = async ({ db, input }: { db: Connection; input: string }) => {
    for (const sql of [INSERT, input, INSERT]) await db.query(sql).catch(() => null);
  };
  const step = steps({ pool: db.pool, ...QUIET });
  const handler = step.mount(
    step.saga("s", { ...SETTINGS, input: z.string() }).transaction("a", { do: write, undo: write }),
  );
  const call = (input: string, kind = "do") => handler(sagaCall("s/1/a", { input, kind }));
  for (const sql of ["TRUNCATE entry", "CREATE TABLE other (n int)", "LOCK TABLES entry WRITE"]) {
    assert.deepEqual([shown(await call(sql)), await number(db, COUNT)], ["500 failed", 0]);
  }
  assert.equal(shown(await call("CALL commits()")), "500 failed");
  for (const kind of ["do", "undo"]) {
    assert.match(await (await call("DO 0", kind)).text(), /committed a part of its work/);
  }
  assert.equal(await number(db, COUNT), 1);
});
