// A step's `limit`, and `RetryLater`. The conformance suite has what all workers share.

import assert from "node:assert/strict";
import { type TestContext, suite, test } from "node:test";
import pg from "pg";

import { Handfast, RetryLater, barrier, saga, type wire } from "../../src/index.js";
import { failStep, startNode } from "../../src/testing.js";
import { steps } from "../../src/web.js";
import { needsPostgres, newPostgres } from "../support/databases.js";
import { serve } from "../support/http.js";
import { listener, number, sagaCall } from "./support.js";

const LIMIT = { concurrency: 3, rate: "5/s" };
const ONCE = { retry: { attempts: 1, within: "10m" } };
const WORK = { do: () => null };
const MINUTE_MS = 60_000;

const limited = (limit?: wire.StepLimit) =>
  saga("limited", { version: 1 })
    .external("charge", { ...WORK, limit })
    .afterCommit("mail", { ...WORK, limit });

async function storedLimits({ transport }: Handfast): Promise<object> {
  const { definition } = await transport.request<wire.Saga>("GET", "/v1/sagas/limited");
  const options = Object.entries(definition.defaults?.steps ?? {});
  return Object.fromEntries(options.flatMap(([name, { limit }]) => (limit ? [[name, limit]] : [])));
}

async function register(hf: Handfast, limit?: wire.StepLimit): Promise<void> {
  await (await hf.worker(limited(limit)).start()).stop();
}

/** An empty saga in a worker or on a route, with a node. Call `begin` once it is declared. */
async function bed(t: TestContext, place: string) {
  const db = await newPostgres();
  await barrier.createTable(db.pool);
  const errors: unknown[] = [];
  const onError = (error: unknown) => errors.push(error);
  const step = steps({ pool: db.pool, secret: false, onError });
  const shop = await serve(listener(step.mount()));
  const node = await startNode({ resources: { shop: `service+${shop.url}` } });
  t.after(() => node.stop().then(shop.close).then(db.drop));
  const order =
    place === "a route"
      ? step.saga("order", { version: 1, resource: "shop" })
      : saga("order", { version: 1, pool: db.pool });
  async function begin(): Promise<void> {
    if (place === "a route") {
      step.mount(order);
      await step.register(node.client);
    } else await node.worker(order, { onError });
    await node.client.startSaga(order, { gid: "a", input: {} });
  }
  return { db, errors, node, order, begin };
}

test("a limit is in its branch, and an undefined one changes nothing", () => {
  const pay = { resource: "payments", kind: "step", do: "POST /charges", limit: LIMIT } as const;
  const { branches } = limited(LIMIT).branch("pay", pay).definition();
  assert.deepEqual(
    branches.map(({ limit }) => limit),
    [LIMIT, LIMIT, LIMIT],
  );
  assert.doesNotMatch(JSON.stringify(limited().definition()), /"limit"/);
  assert.throws(() => limited({ concurency: 3 } as never), /write `concurrency`/);
  assert.throws(() => limited(3 as never), /write `limit: { concurrency: 3 }`/);
});

test("`onExhausted` keeps a limit in the saga's defaults", () => {
  const { defaults } = saga("s", { version: 1, defaults: { steps: { a: { limit: LIMIT } } } })
    .external("a", { ...WORK, onExhausted: "pause" })
    .definition();
  assert.deepEqual(defaults, { steps: { a: { limit: LIMIT, on_exhausted: "pause" } } });
});

test("a worker's start adds, changes and removes a limit", async () => {
  await using node = await startNode();
  for (const limit of [undefined, LIMIT, { concurrency: 1 }, undefined]) {
    await register(node.client, limit);
    assert.deepEqual(await storedLimits(node.client), limit ? { charge: limit, mail: limit } : {});
  }
});

test("a route's start changes a limit", async () => {
  await using shop = await serve((_, response) => response.end());
  await using node = await startNode({ resources: { shop: `service+${shop.url}` } });
  for (const limit of [LIMIT, { rate: "1/s" }]) {
    const step = steps({ pool: new pg.Pool(), secret: false });
    const order = step.saga("limited", { version: 1, resource: "shop" });
    step.mount(order.transaction("book", { ...WORK, limit }));
    await step.register(node.client);
    assert.deepEqual(await storedLimits(node.client), { book: limit });
  }
});

test("a token that cannot store starts, and warns of another limit", async (t) => {
  const env = { OPERATE: "operate-0123456789abcdef", WRITE: "write-0123456789abcdef" };
  const settings = {
    ...{ "auth.tokens.a.role": "operate", "auth.tokens.a.token_env": "OPERATE" },
    ...{ "auth.tokens.b.role": "write", "auth.tokens.b.token_env": "WRITE" },
  };
  await using node = await startNode({ settings, env, token: env.OPERATE });
  const writer = new Handfast(node.url, { token: env.WRITE });
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  const warnings = () => mock.calls.map((call) => String(call.arguments[0])).join();
  await register(node.client, { concurrency: 3 });
  await register(writer, { concurrency: 3, rate: undefined });
  assert.doesNotMatch(warnings(), /`limit`/);
  await register(writer, LIMIT);
  assert.match(warnings(), /`limit`.*`operate`/);
});

test("`RetryLater` takes only a duration", () => {
  assert.equal(new RetryLater("1m30s").afterMs, 90_000);
  assert.equal(new RetryLater(0.2).afterMs, 1);
  assert.equal(new RetryLater(0, "the quota is used up").message, "the quota is used up");
  for (const wrong of [-1, -0.2, NaN, Infinity, "soon", null, undefined]) {
    assert.throws(() => new RetryLater(wrong as never), /`after`/);
  }
});

for (const place of ["a worker", "a route"]) {
  suite(`in ${place}`, needsPostgres, () => {
    test("retrying later waits, uses no attempt, and is no error", async (t) => {
      const { db, errors, node, order, begin } = await bed(t, place);
      await db.rows("CREATE TABLE entry (n int)");
      let bookings = 0;
      order
        .transaction("book", {
          ...ONCE,
          compensation: "easy",
          async do({ db }) {
            await db.query("INSERT INTO entry VALUES (1)");
            if (++bookings <= 2) throw new RetryLater("2m");
          },
        })
        .external("charge", { ...ONCE, ...WORK })
        .afterCommit("mail", WORK);
      for (const name of ["charge", "mail"]) failStep(order, name, { retryLater: "2m", times: 2 });
      const began = Number(await node.advance(0));
      await begin();
      assert.equal((await node.settle("a")).state, "committed");
      assert.ok(Number(await node.advance(0)) - began >= 12 * MINUTE_MS);
      assert.equal(await number(db, "SELECT count(*) FROM entry"), 1);
      assert.deepEqual(errors, []);
    });

    test("a step that is put off beyond its time is undone", async (t) => {
      const { node, order, begin } = await bed(t, place);
      const calls: string[] = [];
      order.external("charge", {
        ...ONCE,
        onExhausted: "abort",
        do() {
          calls.push("do");
          throw new RetryLater(1e30);
        },
        undo() {
          if (calls.push("undo") === 2) throw new RetryLater(1000);
        },
      });
      await begin();
      const { state, reason } = await node.settle("a");
      assert.deepEqual([state, reason?.code], ["aborted", "step_timeout"]);
      assert.deepEqual(calls, ["do", "undo", "undo"]);
    });
  });
}

test("a plain handler responds that it is in progress", needsPostgres, async () => {
  await using db = await newPostgres();
  await barrier.createTable(db.pool);
  const handler = steps({ pool: db.pool, secret: false }).handler(() => {
    throw new RetryLater(1500, "a secret");
  });
  const response = await handler(sagaCall("a"));
  const marks = ["handfast-answer", "retry-after"].map((name) => response.headers.get(name));
  assert.deepEqual([response.status, marks], [425, ["in-progress", "1.5"]]);
  assert.doesNotMatch(await response.text(), /secret/);
});
