// What is TypeScript's own in sagas in code. The conformance suite has the shared behaviour.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { after, before, suite, test } from "node:test";
import { fileURLToPath } from "node:url";
import pg from "pg";
import { z } from "zod";

import { uuidKeyOf } from "../../src/call.js";
import { type AbortedError, LATER, type Schema, barrier, template } from "../../src/index.js";
import { type TestNode, failStep, startNode } from "../../src/testing.js";
import { steps } from "../../src/web.js";
import { type TestDatabase, needsPostgres, newPostgres } from "../support/databases.js";
import { type TestServer, serve, until } from "../support/http.js";
import { DATABASES, listener, number } from "./support.js";

const SECRET = "0123456789abcdef";
const DAY_MS = 86_400_000;
const built = (path: string) => fileURLToPath(new URL(`../../${path}`, import.meta.url));
const signed = (url: string) => ({
  resources: { shop: `service+${url}` },
  settings: { "resources.shop.signing_secret_env": "SECRET" },
  env: { SECRET },
});
const draft = <const S extends Schema>(input?: S) =>
  steps({ pool: new pg.Pool(), secret: false }).saga("s", { version: 1, resource: "shop", input });

type Same<A, B> = [A, B] extends [B, A] ? true : false;
/** Compiles only if the value has exactly the type `T`. */
const is =
  <T>() =>
  <Value>(_: Value, ...wrong: Same<T, Value> extends true ? [] : [never]) =>
    wrong;

test("types flow from the input and from each output", () => {
  const lines = { type: "array", items: { properties: { n: { type: "integer" } } } } as const;
  draft({ required: ["lines"], properties: { lines, size: { enum: ["s", "m"] } } })
    .transaction("list", {
      for_each: "input.lines",
      do({ input, item }) {
        is<"s" | "m" | undefined>()(input.size);
        is<number | undefined>()(item.n);
        return { at: new Date() };
      },
      undo: ({ output }) => is<{ at: string }>()(output),
    })
    .external("card", {
      on_refusal: "continue",
      do: async () => 7,
      undo: ({ output }) => is<number | null>()(output),
    })
    .transaction("nothing", { do: async () => undefined })
    .wait("paid", { signal: "paid", output: z.string(), on_timeout: "continue" })
    .branch("ship", { resource: "depot", kind: "step", do: "POST /", output: z.boolean() })
    .external("last", {
      needs: ["list", "card", "paid", "ship"],
      do(call) {
        is<{ at: string }[]>()(call.outputs.list);
        is<number | null>()(call.outputs.card);
        is<string | null>()(call.outputs.paid);
        is<boolean>()(call.outputs.ship);
        // @ts-expect-error It is not in `needs`.
        void call.outputs.nothing;
        // @ts-expect-error An external step has no transaction.
        void call.db;
      },
    })
    .afterAbort("sorry", {
      needs: ["ship"],
      do: ({ outputs }) => is<boolean | null>()(outputs.ship),
    });
});

test("a mistake in a declaration names its cause", () => {
  const work = { do: () => 1 };
  const one = () => draft().transaction("a", work);
  assert.throws(() => one().external("a", work), /s@1: two branches are named `a`/);
  // @ts-expect-error The compiler finds it first.
  assert.throws(() => one().external("b", { ...work, needs: ["c"] }), /`c`, which is not declared/);
  // @ts-expect-error The compiler finds it first.
  assert.throws(() => one().external("b", { ...work, udno: () => 1 }), /`udno` of `b`/);
  assert.throws(() => one().external("b", { ...work, undo: () => 1, no_return: true }), /never/);
  assert.throws(() => one().external("b/c", work), /the name `b\/c`/);
  const [step, mounted] = [steps({ pool: new pg.Pool(), secret: false }), one()];
  step.mount(mounted);
  assert.throws(() => mounted.external("b", work), /after the saga was mounted/);
  assert.throws(() => step.mount(one()), /declared twice/);
});

test("a wait can drop the signals that it does not take", () => {
  const [wait] = draft().wait("paid", { signal: "paid", unused: "drop" }).definition().branches;
  assert.equal(wait?.unused, "drop");
  // @ts-expect-error The compiler finds it first.
  assert.throws(() => draft().wait("paid", { signal: "paid", unsed: "drop" }), /write `unused`/);
});

test("plain strings stay text, and a step's retry keeps what it does not name", () => {
  const body = { text: template`${"{{a}}"}`, value: template("{{a}}") };
  const [own, foreign] = draft()
    .transaction("a", { do: () => 1, retry: { attempts: 2 } })
    .branch("b", { resource: "depot", kind: "step", do: { call: "POST /", body } })
    .definition().branches;
  assert.deepEqual(own?.retry, { attempts: 2, within_ms: 900_000 });
  assert.deepEqual(foreign?.do, { call: "POST /", body: { text: "{{'{{'}}a}}", value: "{{a}}" } });
});

suite("with a node", needsPostgres, () => {
  let db: TestDatabase<pg.Pool>, server: TestServer, node: TestNode;
  let handler: (request: Request) => Promise<Response>;
  const fresh = (name: string) => steps({ pool: db.pool, secret: SECRET, sagaPrefix: `/${name}` });
  const settings = { version: 1, resource: "shop", deadline: "9d" };

  before(async () => {
    db = await newPostgres();
    await barrier.createTable(db.pool);
    server = await serve(listener((request) => handler(request)));
    node = await startNode(signed(`${server.url}/base`));
  });
  after(async () => {
    await Promise.all([node.stop(), server.close()]);
    await db.drop();
  });

  test("a test makes steps fail, and skips time", async () => {
    const [step, hf, calls] = [fresh("fail"), node.client, [] as string[]];
    const note = (what: string) => () => void calls.push(what);
    const retry = { attempts: 2, first: "5m", cap: "5m" };
    const saga = step
      .saga("fail", { ...settings, onExhausted: "abort" })
      .external("a.b", { do: note("do"), undo: note("undo"), retry })
      .wait("paid", { signal: "paid", within: "3d" })
      .afterAbort("sorry", { needs: ["a.b"], do: note("sorry") });
    handler = step.mount(saga);
    await step.register(hf);
    const ended = async (gid: string) => {
      assert.equal((await node.settle(gid)).state, "aborted");
      return calls.splice(0);
    };
    const refusing = failStep(saga, "a.b", { refuse: "no" });
    await assert.rejects(hf.saga(saga, { gid: "refused", input: {} }), { body: "no" });
    assert.deepEqual(await ended("refused"), ["undo", "sorry"]);
    refusing[Symbol.dispose]();
    await hf.startSaga(saga, { gid: "fine", input: {} });
    assert.deepEqual([(await node.settle("fine")).state, calls.splice(0)], ["running", ["do"]]);
    await hf.signal("fine", "paid");
    failStep(saga, "a.b");
    await hf.startSaga(saga, { gid: "unknown", input: {} });
    assert.deepEqual(await ended("unknown"), ["do", "do", "undo", "sorry"]);
    failStep(saga, "a.b", { times: 1 });
    await hf.startSaga(saga, { gid: "late", input: {} });
    assert.equal((await node.settle("late")).waiting?.[0]?.branch, "paid");
    await node.advance(3 * DAY_MS);
    assert.deepEqual(await ended("late"), ["do", "do", "undo", "sorry"]);
    assert.throws(() => failStep(saga, "paid"), TypeError);
  });

  test("a library's checks hold at the start and for outputs", async () => {
    const [step, hf] = [fresh("typed"), node.client];
    const input = z.object({
      mail: z.email().refine((mail) => !mail.startsWith("bob")),
      day: z.iso.date().transform((day) => new Date(day)),
    });
    const saga = step
      .saga("typed", { ...settings, input, onExhausted: "abort" })
      .wait("paid", { signal: "paid", within: "1d", output: z.object({ amount: z.int() }) })
      .transaction("book", {
        needs: ["paid"],
        do: ({ input, outputs }) => [input.day.getUTCFullYear(), outputs.paid.amount],
      });
    handler = step.mount(saga);
    await step.register(hf);
    const run = async (gid: string, amount: unknown, mail = "ann@example.com") => {
      await hf.startSaga(saga, { gid, input: { mail, day: "2027-01-31" } });
      await hf.signal(gid, "paid", { amount });
      return hf.wait(gid);
    };
    await assert.rejects(run("bob", 1, "bob@example.com"), { code: "bad_input" });
    const [good, bad] = [await run("good", 3), (await run("bad", "3")) as AbortedError];
    assert.deepEqual(good.outcome === "committed" && good.output("book"), [2027, 3]);
    assert.match(JSON.stringify(bad.body), /"code":"bad_input".*paid\.amount/);
  });

  test("a restart recognises its definition in the short forms", async () => {
    const step = fresh("short");
    const saga = step
      .saga("short", settings)
      .transaction("a", { do: () => 1, compensation: "easy" })
      .branch("b", { resource: "shop", kind: "step", do: "POST /b", undo: "DELETE /b" });
    handler = step.mount(saga);
    await step.register(node.client);
    assert.deepEqual(await step.register(node.client), { newer: [] });
  });

  test("a start that is repeated after a deployment finds its run", async () => {
    const [step, hf] = [fresh("again"), node.client];
    const [old, next] = [1, 2].map((version) =>
      step.saga("again", { ...settings, version }).transaction("a", { do: () => version }),
    );
    const strict = step
      .saga("again", { ...settings, version: 3, input: z.object({ n: z.string() }) })
      .transaction("a", { do: () => 3 });
    handler = step.mount(old!, next!, strict);
    await step.register(hf);
    await hf.saga(old!, { gid: "again", input: { n: 1 } });
    assert.equal((await hf.saga(next!, { gid: "again", input: { n: 1 } })).output("a"), 1);
    assert.equal(
      (await hf.saga(strict, { gid: "again", input: { n: 1 as never } })).output("a"),
      1,
    );
    await assert.rejects(hf.saga(next!, { gid: "again", input: {} }), { code: "other_content" });
  });

  for (const { name, needs, open } of DATABASES) {
    test(`a write through the pool belongs to the step on ${name}`, needs, async () => {
      await using own = await open();
      await barrier.createTable(own.pool);
      await own.rows("CREATE TABLE entry (n int)");
      const step = steps({ pool: own.pool, secret: SECRET, sagaPrefix: `/${name}` });
      const saga = step.saga(name, settings).transaction("a", {
        do: () => own.rows("INSERT INTO entry VALUES (1)").then(() => 1),
      });
      handler = step.mount(saga);
      await step.register(node.client);
      failStep(saga, "a", { times: 2 });
      await node.client.startSaga(saga, { gid: name, input: {} });
      assert.equal((await node.settle(name)).state, "committed");
      assert.equal(await number(own, "SELECT count(*) FROM entry"), 1);
    });
  }

  test("a function that would answer later commits nothing", async () => {
    const step = fresh("later");
    const saga = step.saga("later", { ...settings, onExhausted: "abort" }).transaction("a", {
      do: ({ db }) => db.query("CREATE TABLE later ()").then(() => LATER),
      retry: { attempts: 1 },
    });
    handler = step.mount(saga);
    await step.register(node.client);
    await assert.rejects(node.client.saga(saga, { input: {} }), { name: "AbortedError" });
    assert.deepEqual(await db.rows("SELECT to_regclass('later') AS t"), [{ t: null }]);
  });
});

test("the manual's order passes the tools, commits and is undone", needsPostgres, async (t) => {
  await using db = await newPostgres();
  await db.rows(`CREATE TABLE item (id text, free int, price int); CREATE TABLE parcel (gid text);
    INSERT INTO item VALUES ('book', 5, 12)`);
  const free = await serve(() => undefined);
  await free.close();
  await using node = await startNode(signed(free.url));
  const [file, hf] = [built("examples/order.js"), node.client];
  const env = { PATH: process.env.PATH, SIGNING_SECRET: SECRET, HANDFAST_SERVER: node.url };

  const input = execFileSync("node", [built("src/sagas/print.js"), file, "order"], { env });
  const tool = (...args: string[]) =>
    execFileSync(process.env.HANDFAST_BINARY || "handfast", ["saga", ...args], { env, input });
  assert.doesNotMatch(String(tool("lint", "-", "--json")), /"code"/);
  assert.match(String(tool("graph", "-")), /invoice/);
  tool("test", "-", "--every-failure");

  const own = { DATABASE: db.url, HANDFAST_SERVER: node.url, PORT: new URL(free.url).port };
  const app = spawn("node", [file], {
    env: { ...env, ...own },
    stdio: ["ignore", "pipe", "ignore"],
  });
  const [closed, billed] = [once(app, "close"), [] as string[]];
  t.after(() => app.kill() && closed);
  createInterface({ input: app.stdout }).on("line", (line) => billed.push(line));
  const put = async (path: string, count?: number) => {
    const headers = { "content-type": "application/json" };
    const request = { method: "PUT", headers, body: JSON.stringify({ item: "book", count }) };
    return (await fetch(`${free.url}/orders/${path}`, request).catch(() => undefined))?.status;
  };
  assert.equal(await until(() => put("paid", 2)), 202);
  assert.equal(await put("paid/payment"), 200);
  assert.equal((await hf.wait("paid", { timeoutMs: 30_000 })).outcome, "committed");
  assert.equal(await put("unpaid", 1), 202);
  await node.settle("unpaid");
  await node.advance(3 * DAY_MS);
  assert.equal((await node.settle("unpaid")).state, "aborted");
  await until(() => billed.length === 3);
  const invoiceKey = async (gid: string) =>
    uuidKeyOf({ gid, branch: (await hf.get(gid)).branches![1]!.id! });
  const [paid, unpaid] = [await invoiceKey("paid"), await invoiceKey("unpaid")];
  assert.deepEqual(billed, [`invoice 24 ${paid}`, `invoice 12 ${unpaid}`, `void ${unpaid}`]);
  assert.deepEqual(await db.rows("SELECT free, gid FROM item, parcel"), [{ free: 3, gid: "paid" }]);
});
