// Functions that return before their work is done, and what an impatient caller learns of them.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Refusal, saga } from "../../src/index.js";
import { type TestNode, startNode } from "../../src/testing.js";
import { until } from "../support/http.js";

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
  await node.client.startSaga(order, { gid: "promises", input: {} });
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
    await node.client.startSaga(order, { gid: name, input: {} });
    assert.equal((await node.settle(name)).state, "aborted");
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

for (const [name, output, message] of [
  ["map", new Receipt().charges, /`charge` is no JSON, but a Map/],
  ["class", [new Receipt()], /`charge.0.charges` is no JSON, but a Map/],
  ["to-json", { toJSON: () => new Receipt() }, /`charge.charges` is no JSON, but a Map/],
  ["private", new PrivateReceipt(), /`charge` is no JSON, but a class with only getters/],
] as const) {
  test(`an output does not reach an undo as an empty object: ${name}`, async () => {
    const order = saga(name, V1).external("charge", {
      retry: { attempts: 1 },
      do: () => output,
      undo: (call) => Object.values(call),
    });
    await node.worker(order, QUIET);
    await assert.rejects(node.client.saga(order, { gid: name, input: {} }), message);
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
  await node.client.startSaga(order, { gid: "method", input: {} });
  assert.equal((await node.settle("method")).state, "aborted");
  assert.deepEqual(books, ["refund"]);
});
