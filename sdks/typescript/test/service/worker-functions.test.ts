// Functions that return before their work is done, and what an impatient caller learns of them.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { z } from "zod";

import { Handfast, Refusal, type Schema, saga, type wire } from "../../src/index.js";
import { type TestNode, startNode } from "../../src/testing.js";
import { until } from "../support/http.js";
import { gidOf } from "../support/starts.js";
import { storeEarlier } from "../support/earlier.js";
import { collectWarnings } from "../support/warnings.js";

const V1 = { version: 1 };
const QUIET = { onError: () => undefined };

let node: TestNode;
before(async () => (node = await startNode()));
after(() => node.stop());

test("a generator has not run, so its step is not done", async () => {
  const order = saga("generator", V1).external("charge", {
    retry: { attempts: 1 },
    *do() {
      yield 1;
    },
  });
  await node.worker(order, QUIET);
  await assert.rejects(node.client.saga(order, { gid: "generator", input: {} }), /a generator/);
});

test("a returned error is no output", async () => {
  const order = saga("returned", V1).external("charge", {
    retry: { attempts: 1 },
    do: () => new Error("declined"),
  });
  await node.worker(order, QUIET);
  await assert.rejects(node.client.saga(order, { gid: "returned", input: {} }), /returns an error/);
});

// Like a query of Prisma, it is no `Promise`, and starts only when it is awaited.
const lazy = { then: (resolve: () => void) => resolve() };
for (const [name, output, message] of [
  ["lazy-items", [lazy], /`charge.0` is no JSON, but a Promise/],
  ["lazy-field", { row: lazy }, /`charge.row` is no JSON, but a Promise/],
  ["errors", [1, new Error("declined")], /returns an error/],
  ["responses", [new Response(null, { status: 500 })], /the status 500/],
  ["settled", [{ status: "rejected", reason: new Error("declined") }], /allSettled/],
] as const) {
  test(`a step is not done if a part of its output shows that: ${name}`, async () => {
    const order = saga(name, V1).external("charge", { retry: { attempts: 1 }, do: () => output });
    await node.worker(order, QUIET);
    await assert.rejects(node.client.saga(order, { gid: name, input: {} }), message);
  });
}

test("a refusal with an error has its message", async () => {
  const order = saga("declined", V1).external("charge", {
    do: () => Promise.reject(new Refusal(new Error("no credit"))),
  });
  await node.worker(order, QUIET);
  await assert.rejects(node.client.saga(order, { gid: "declined", input: {} }), /no credit/);
});

test("an undo that returns a list of promises is done only when all of them are", async () => {
  const refunded: number[] = [];
  const order = saga("promises", V1)
    .external("charge", {
      do: () => 1,
      undo: ({ attempt }) => {
        const refund = attempt === 1 ? Promise.reject(new Error("later")) : Promise.resolve();
        const recorded = refund.then(() => refunded.push(attempt));
        // Without this, an ignored rejection would end the process.
        recorded.catch(() => undefined);
        return [recorded];
      },
    })
    .external("ship", { do: () => Promise.reject(new Refusal("no")) });
  await node.worker(order, QUIET);
  await gidOf(node.client.startSaga(order, { gid: "promises", input: {} }));
  assert.equal((await node.settle("promises")).state, "aborted");
  assert.equal(refunded.length, 1);
});

test("a caller that gives up sees the last error", async () => {
  const order = saga("impatient", V1).external("charge", {
    do: () => Promise.reject(new RangeError("no such card")),
  });
  await node.worker(order, QUIET);
  const run = await node.client.startSaga(order, { gid: "impatient", input: {} });
  await until(async () => {
    const error = await run.result({ timeoutMs: 100 }).catch(String);
    return typeof error === "string" && error.includes("`charge`: RangeError: no such card");
  });
});

const later = () => Promise.reject(new Error("later"));
for (const [name, fail] of Object.entries({
  "settled-error": () => Promise.allSettled([Promise.resolve(), later()]),
  "settled-text": () => [{ status: "rejected", reason: "later" }],
  "settled-response": () => [{ status: "fulfilled", value: new Response(null, { status: 503 }) }],
  "nested-lists": () => [[later().catch((error: unknown) => error)]],
  uncalled: () => later,
  "error-field": () => ({ data: null, error: new Error("later") }),
  observable: () => ({ subscribe: later, lift: later }),
})) {
  test(`an undo is repeated if its result shows no success: ${name}`, async () => {
    const results = [fail, () => Promise.allSettled([Promise.resolve()])];
    const order = saga(name, V1).external("charge", {
      do: () => Promise.reject(new Refusal("no")),
      undo: () => results.shift()?.(),
    });
    await node.worker(order, QUIET);
    const gid = await gidOf(node.client.startSaga(order, { gid: name, input: {} }));
    assert.equal((await node.settle(gid)).state, "aborted");
    assert.deepEqual(results, []);
  });
}

class Receipt {
  charges = new Map([["book", "c1"]]);
}

class PrivateReceipt {
  readonly #id = "c1";

  get id(): string {
    return this.#id;
  }
}

for (const [name, result, json, message] of [
  ["set", { id: 7, tags: new Set([1]) }, { id: 7, tags: {} }, /`charge.tags` is no JSON/],
  ["numbers", [NaN, Infinity, 1e30], [null, null, 1e30], /`charge.0` .* `charge.1`/],
  ["map", new Receipt().charges, {}, /`charge` is no JSON, but a Map/],
  ["class", [new Receipt()], [{ charges: {} }], /`charge.0.charges` is no JSON, but a Map/],
  ["to-json", { toJSON: () => new Receipt() }, { charges: {} }, /`charge.charges` is no JSON/],
  ["private", new PrivateReceipt(), {}, /`charge` is no JSON, but a class with only getters/],
] as const) {
  test(`a step runs once, and its undo gets the JSON, with one warning: ${name}`, async (t) => {
    const warnings = collectWarnings(t, "HANDFAST_OUTPUT");
    const calls: unknown[] = [];
    const order = saga(name, V1)
      .external("charge", {
        do: () => (calls.push("charge"), result),
        undo: ({ output }) => calls.push(output),
      })
      .wait("never", { require: "charge == null" });
    await node.worker(order, QUIET);
    for (const gid of [`${name}-1`, `${name}-2`]) {
      await node.settle(await gidOf(node.client.startSaga(order, { gid, input: {} })));
      assert.deepEqual(calls.splice(0), ["charge", json]);
    }
    assert.equal(warnings.length, 1);
    assert.match(warnings.join(), message);
  });
}

test("a by-product, and data that looks like a rejection, are outputs", async () => {
  const verdicts = [{ status: "rejected", reason: "fraud" }];
  const order = saga("by-product", V1)
    .external("charge", { retry: { attempts: 1 }, do: () => new Receipt(), undo: (it) => it.key })
    .external("check", { retry: { attempts: 1 }, do: () => verdicts });
  await node.worker(order, QUIET);
  const run = await node.client.saga(order, { gid: "by-product", input: {} });
  assert.deepEqual(run.output("check"), verdicts);
});

test("an undo can be a method of a class", async () => {
  const books: string[] = [];
  class Charge {
    readonly #books = books;
    do = () => Promise.reject(new Refusal("no"));

    undo(): void {
      this.#books.push("refund");
    }
  }
  const order = saga("method", V1).external("charge", new Charge());
  await node.worker(order, QUIET);
  await gidOf(node.client.startSaga(order, { gid: "method", input: {} }));
  assert.equal((await node.settle("method")).state, "aborted");
  assert.deepEqual(books, ["refund"]);
});

test("each start prints every finding of lint", async (t) => {
  const warnings = collectWarnings(t, "HANDFAST_LINT");
  const order = saga("linted", V1)
    .external("a", { do: () => 1, compensation: "none" })
    .external("b", { do: () => 1, undo: () => 1 });
  for (const start of ["stores", "compares"]) {
    await node.worker(order);
    const { findings = [] } = await node.client.transport.request<wire.Saga>(
      "GET",
      "/v1/sagas/linted",
    );
    assert.ok(findings.length > 0);
    assert.equal(warnings.length, findings.length, start);
    for (const { code, message } of findings) {
      const warning = warnings.shift()!;
      for (const part of ["linted@1", code, message]) assert.ok(warning.includes(part), warning);
    }
  }
});

for (const [name, condition, count] of [
  ["null", "card == null", 1],
  ["indexed", "null == outputs['card']", 1],
  ["refused", "refused(card) && input.card == null", 0],
  ["ran", "!ran(card) && input.card == null", 0],
] as const) {
  test(`only a comparison of a step with null warns: ${condition}`, async (t) => {
    const warnings = collectWarnings(t, "HANDFAST_NULL_TEST");
    const order = saga(`fallback-${name}`, V1)
      .external("card", {
        on_refusal: "continue",
        compensation: "easy",
        do: ({ gid }) => (gid === "free" ? { free: true } : undefined),
      })
      .external("invoice", { if: condition, do: () => "sent" });
    if (count > 0) await storeEarlier(node, order);
    await node.worker(order);
    assert.equal(warnings.length, count);
    for (const warning of warnings) assert.match(warning, /`refused\(card\)` or `ran\(card\)`/);
    const run = await node.client.saga(order, { input: { card: null } });
    assert.equal(run.output("invoice"), null);
  });
}

const echoing = (name: string, input: Schema) =>
  saga(name, { ...V1, input }).external("echo", { do: (call) => call.input });

test("a constant date is a default as any other, and `Date` is never replaced", async () => {
  const since = new Date(Date.now() - 90 * 86_400_000).toISOString();
  const clocks = new Set([Date]);
  const count = z.int().default(() => (clocks.add(Date), 1));
  const order = echoing("constant", z.object({ since: z.string().default(since), count }));
  await node.worker(order);
  const start = { gid: "constant", input: {} };
  assert.deepEqual((await node.client.saga("constant", start)).output("echo"), { since, count: 1 });
  await node.client.saga(order, start);
  await node.client.saga(order, { gid: "typed-first", input: {} });
  await node.client.saga("constant", { gid: "typed-first", input: {} });
  assert.equal(clocks.size, 1);
  await node.client.saga(order, { gid: "five", input: { count: 5 } });
  await assert.rejects(node.client.saga(order, { gid: "five", input: {} }), {
    code: "other_content",
  });
});

test("without a JSON Schema, a repeated start finds a run that sent fewer defaults", async () => {
  const since = new Date(Date.now() - 90 * 86_400_000);
  const order = echoing(
    "fewer",
    z.object({ since: z.date().default(() => since), count: z.int().default(1) }),
  );
  await node.worker(order);
  for (const [gid, input] of Object.entries({ "sent-none": {}, "sent-date": { since } })) {
    await node.client.saga("fewer", { gid, input });
    const repeated = await node.client.saga(order, { gid, input: {} });
    assert.deepEqual(repeated.output("echo"), { since: since.toISOString(), count: 1 });
  }
});

for (const name of ["daily", "daily-required"]) {
  test(`a start fixes a default that changes unseen, and a worker still starts: ${name}`, async (t) => {
    const warnings = collectWarnings(t, "HANDFAST_DEFAULT");
    let today = "2001-01-01";
    const order = echoing(name, z.object({ day: z.string().default(() => today) }));
    // Version 0.4.0 has stored such a field as required.
    if (name !== "daily")
      await (await node.worker(echoing(name, z.object({ day: z.string() })))).stop();
    await (await node.worker(order)).stop();
    assert.equal(warnings.length, name === "daily" ? 1 : 0);
    today = "2001-01-02";
    await node.client.startSaga(order, { gid: name, input: {} });
    today = "2001-01-03";
    await node.worker(order);
    assert.equal(/another default of `day`/.test(warnings.join()), name === "daily");
    const repeated = await node.client.saga(order, { gid: name, input: {} });
    assert.deepEqual(repeated.output("echo"), { day: "2001-01-02" });
    const changed = echoing(name, z.object({ day: z.int().default(1) }));
    await assert.rejects(node.worker(changed), { code: "saga_version_taken" });
  });
}

test("only a function's date is required in a start by name", async () => {
  const day = new Date().toISOString().slice(0, 10);
  const input = z.object({
    day: z
      .string()
      .default(() => day)
      .describe("The day of the booking"),
    month: z.int().default(() => new Date().getMonth()),
    launch: z.string().default(day),
    epoch: z.string().default(() => new Date(0).toISOString()),
    currency: z.string().default(() => "EUR"),
  });
  const order = echoing("today", input);
  await node.worker(order);
  for (const partial of [{ day }, { month: 1 }]) {
    await assert.rejects(node.client.saga("today", { input: partial }), { code: "bad_input" });
  }
  await node.client.saga("today", { input: { day, month: 1 } });
  await node.client.saga(order, { input: {} });
});

test("without a JSON Schema, a start sends today's date and no constant", async () => {
  const day = new Date();
  const input = z.object({
    day: z.date().default(() => day),
    since: z.date().default(new Date(Date.now() - 90 * 86_400_000)),
    count: z.int().default(1),
  });
  const order = echoing("unsent", input);
  await node.worker(order);
  await node.client.saga(order, { gid: "unsent", input: {} });
  await node.client.saga("unsent", { gid: "unsent", input: { day } });
});

class PendingReceipt {
  charge = Promise.resolve("declined");
}

for (const result of [new PendingReceipt(), new Map([["book", Promise.resolve("declined")]])]) {
  const name = `unawaited-${result.constructor.name.toLowerCase()}`;
  test(`a promise fails its step only within an output that may be read: ${name}`, async () => {
    const step = { retry: { attempts: 1 }, do: () => result };
    const read = saga(name, V1).external("pay", { ...step, undo: ({ output }) => output });
    const unread = saga(`${name}-unread`, V1).external("pay", step);
    await node.worker([read, unread], QUIET);
    await assert.rejects(node.client.saga(read, { input: {} }), /a Promise: await it/);
    await node.client.saga(unread, { input: {} });
  });
}

test("a start with defaults waits for the node as long as any other", async () => {
  const order = echoing("patient", z.object({ count: z.int().default(1) }));
  await node.worker(order);
  let calls = 0;
  const client = new Handfast(node.url, {
    timeoutMs: 0,
    fetch: (...request) => (calls++ === 0 ? Promise.reject(new Error("away")) : fetch(...request)),
  });
  await client.saga(order, { input: {} }, { timeoutMs: 60_000 });
});
