// Typed values arrive at a saga's functions as they were given, or are refused with their name.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { OutgoingMessage } from "node:http";
import { after, before, suite, test } from "node:test";
import pg from "pg";
import { z } from "zod";

import { type AbortedError, type Schema, barrier } from "../../src/index.js";
import { parse } from "../../src/sagas/schema.js";
import { writeData, writeInput, writeOutput } from "../../src/sagas/values.js";
import { type TestNode, startNode } from "../../src/testing.js";
import { steps } from "../../src/web.js";
import { type TestDatabase, needsPostgres, newPostgres } from "../support/databases.js";
import { storeEarlier } from "../support/earlier.js";
import { type TestServer, serve } from "../support/http.js";
import { listener, sagaCall } from "./support.js";

const EASY = { compensation: "easy" } as const;

const Approved = z.object({ id: z.string() });
const Declined = z.object({ id: z.string(), reason: z.string() });
const Order = z.object({
  payment: z.union([Declined, Approved]).nullable(),
  at: z.union([z.number(), z.date()]),
  serial: z.bigint(),
  prices: z.map(z.number(), z.set(z.date())),
  weights: z.array(z.number()),
  note: z.string().optional(),
});
const Booking = z.object({
  id: z.string().default(() => randomUUID()),
  day: z.string().default(() => new Date().toISOString().slice(0, 10)),
  guests: z.array(z.object({ token: z.string().default(() => randomUUID()) })),
  notes: z.array(z.string()).default(() => []),
});

function* randomOrders(count: number): Generator<z.infer<typeof Order>> {
  let seed = 72;
  const below = (end: number) => (seed = (seed * 48_271) % 2_147_483_647) % end;
  const pick = <T>(...choices: T[]) => choices[below(choices.length)] as T;
  const some = <T>(make: () => T) => Array.from({ length: below(3) }, make);
  const text = () => some(() => pick("1", '"', "{{", "é😀", "\\")).join("");
  const date = () => new Date(below(2 ** 31) * 1001);
  const whole = () => BigInt(below(999) - 499) * 7n ** BigInt(below(40));
  const number = () => (below(999) - 499) * 10 ** (below(50) - 25) || 0;
  while (count-- > 0) {
    yield {
      payment: pick(null, { id: text() }, { id: text(), reason: text() }),
      at: pick<number | Date>(number(), date()),
      serial: whole(),
      prices: new Map(some(() => [number(), new Set(some(date))])),
      weights: some(number),
      ...pick({}, { note: text() }),
    };
  }
}

const draft = (input: Schema) =>
  steps({ pool: new pg.Pool(), secret: false }).saga("s", { version: 1, resource: "shop", input });

test("random values are read as they were written", async () => {
  for (const order of randomOrders(100)) {
    assert.deepEqual(await parse(Order, (await writeInput(Order, order)).json, "input"), order);
  }
});

test("a value that would change is refused with its name", async () => {
  const either = z.object({ it: z.union([z.string(), z.date()]) });
  await assert.rejects(writeInput(either, { it: new Date() }), /input\.it: it would arrive/);
  const stamped = z.object({}).transform(() => ({ it: Date.now() }));
  await assert.rejects(writeInput(stamped, {}), /input\.it: it is made by a function/);
  for (const it of [new Map(), new Set(), NaN, new Date(NaN), new Uint8Array(1), /a/]) {
    await assert.rejects(writeInput(undefined, { it }), /input\.it: it is no JSON/);
    assert.throws(() => writeData({ it }, "data"), /`data\.it` is no JSON/);
    assert.throws(() => writeData(it, "data"), /`data` is no JSON/);
  }
  const wrong = z.object({ it: z.union([Approved, Declined]), at: z.date() });
  assert.throws(() => draft(wrong), /`input\.it\.reason` would be lost/);
});

test("a Map with `toJSON` loses nothing", () => {
  const prices = Object.assign(new Map([["book", 1]]), { toJSON: () => ({ book: 1 }) });
  const { output, losses } = writeOutput({ prices }, "pay");
  assert.deepEqual([JSON.stringify(output), losses], ['{"prices":{"book":1}}', []]);
});

test("a response of axios is not kept, and is no success with an error status", () => {
  const response = { status: 200, config: { auth: "secret" }, request: new OutgoingMessage() };
  const { output, losses } = writeOutput(response, "pay");
  assert.deepEqual(output, { "handfast.omitted": true });
  assert.match(losses.join(), /`pay` .* return its `data`/);
  assert.throws(() => writeOutput({ ...response, status: 402 }, "pay"), /the status 402/);
});

test("a start fills in only the defaults that are valid input", async () => {
  const day = new Date().toISOString().slice(0, 10);
  const Typed = z
    .object({
      day: z.string().default(() => day),
      note: z.string().min(1).default(""),
      cents: z
        .number()
        .transform((euros) => euros * 100)
        .default(500),
    })
    .transform((order) => ({ ...order, derived: day }));
  const withoutJsonSchema = { "~standard": { validate: Typed["~standard"].validate } };
  for (const schema of [Typed, withoutJsonSchema]) {
    assert.deepEqual((await writeInput(schema, {})).json, { day });
  }
});

test("a start fixes today's date also in a named type", async () => {
  const day = new Date().toISOString().slice(0, 10);
  const Day = z
    .string()
    .default(() => day)
    .meta({ id: "Day" });
  assert.deepEqual((await writeInput(z.object({ day: Day }), {})).json, { day });
});

test("a definition has only the defaults that are the same at each start", () => {
  const text = { type: "string" };
  const guest = { type: "object", properties: { token: text }, required: ["token"] };
  assert.deepEqual(draft(Booking).definition().input, {
    $schema: "https://json-schema.org/draft/2020-12/schema",
    type: "object",
    properties: {
      id: text,
      day: text,
      guests: { type: "array", items: guest },
      notes: { type: "array", items: text, default: [] },
    },
    required: ["day", "guests", "id"],
  });
});

suite("with a node", needsPostgres, () => {
  let db: TestDatabase<pg.Pool>, server: TestServer, node: TestNode;
  let handler: (request: Request) => Promise<Response>;

  before(async () => {
    db = await newPostgres();
    await barrier.createTable(db.pool);
    server = await serve(listener((request) => handler(request)));
    node = await startNode({ resources: { shop: `service+${server.url}` } });
  });
  after(async () => {
    await Promise.all([node.stop(), server.close()]);
    await db.drop();
  });

  /** Returns a function that runs the saga, and gives the inputs of two steps and an undo. */
  async function echo(name: string, input: Schema) {
    const [step, seen] = [steps({ pool: db.pool, secret: false }), [] as unknown[]];
    const note = (call: { input: unknown }) => void seen.push(call.input);
    const saga = step
      .saga(name, { version: 1, resource: "shop", input })
      .transaction("first", { do: note, undo: note })
      .transaction("second", { ...EASY, do: note })
      .wait("never", { require: "first != null" });
    handler = step.mount(saga);
    await step.register(node.client);
    return async (gid: string, input: unknown, isByName = false) => {
      const run = isByName
        ? node.client.saga(name, { gid, input })
        : node.client.saga(saga, { gid, input });
      const error = (await run.catch((error: unknown) => error)) as AbortedError;
      if (error.name === "AbortedError") await node.settle(gid);
      return { error, seen: seen.splice(0) };
    };
  }

  test("with plain keys, nothing is null for functions, but not for conditions", async (t) => {
    const warn = t.mock.method(process, "emitWarning", () => undefined);
    const [step, seen] = [steps({ pool: db.pool, secret: false }), [] as unknown[]];
    const work = () => Promise.resolve();
    const nulls = "skipped == null && no_row == null && always == null";
    const saga = step
      .saga("optional", { version: 1, resource: "shop" })
      .external("card", {
        do: work,
        undo: ({ output }) => seen.push(output),
        on_refusal: "continue",
      })
      .transaction("gift", { ...EASY, do: work, if: "true" })
      .transaction("skipped", { ...EASY, do: work, if: "false" })
      .transaction("no_row", { ...EASY, do: () => ([] as string[])[0] ?? null, if: "true" })
      .transaction("always", { ...EASY, do: work })
      .transaction("earlier", { ...EASY, do: work })
      .transaction("sized", { ...EASY, do: work })
      .transaction("unasked", { ...EASY, do: work, on_refusal: "continue" })
      .wait("check", { require: `card != null && null != outputs['gift'] && ${nulls}` })
      .wait("empty", { require: "sized == {}" })
      .wait("exact", { require: "!refused(unasked) && skipped == null" })
      .transaction("note", {
        ...EASY,
        needs: ["card", "gift", "earlier", "sized", "unasked"],
        do: ({ outputs }) => seen.push(outputs),
      })
      .wait("end", { require: "input.commits" })
      .afterAbort("sorry", { do: () => seen.push("sorry"), if: "earlier != null" });
    await storeEarlier(node, saga);
    handler = step.mount(saga);
    await step.register(node.client);
    await assert.rejects(node.client.saga(saga, { gid: "undone", input: { commits: false } }));
    await node.settle("undone");
    const outputs = { card: null, gift: null, earlier: null, sized: {}, unasked: null };
    assert.deepEqual(seen, [outputs, null, "sorry"]);
    const done = await node.client.saga(saga, { gid: "done", input: { commits: true } });
    assert.equal(done.output("card"), null);
    const warnings = warn.mock.calls.map((call) => String(call.arguments[0]));
    const warned = warnings.flatMap((text) => /\w+(?=` has returned undefined)/.exec(text) ?? []);
    assert.deepEqual(warned, ["card", "gift", "earlier", "sized"]);
  });

  test("a missing item of a list is null, also from a step that can be left out", async () => {
    const [step, rows] = [steps({ pool: db.pool, secret: false }), [] as { id: string }[]];
    const saga = step
      .saga("missing", { version: 1, resource: "shop" })
      .transaction("short", { ...EASY, do: () => rows[0], if: "true" })
      .transaction("field", {
        ...EASY,
        do() {
          return rows.at(-1)?.id;
        },
        on_refusal: "continue",
      })
      .transaction("named", {
        ...EASY,
        do() {
          const [row] = rows;
          return row;
        },
        if: "true",
      })
      .wait("check", { require: "short == null && field == null && named == null" });
    await storeEarlier(node, saga);
    handler = step.mount(saga);
    await step.register(node.client);
    await node.client.saga(saga, { gid: "missing", input: {} });
  });

  test("an output without JSON fails only an undo that reads it", async () => {
    const cycle: Record<string, unknown> = {};
    cycle.self = cycle;
    const step = steps({ pool: db.pool, secret: false, onError: () => undefined });
    const saga = step.saga("cycle", { version: 1, resource: "shop" }).external("a", {
      do: () => cycle,
      undo: (call) => (call.input === "reads" ? call.output : call.key),
    });
    const call = (kind: string, input: string) =>
      step.mount(saga)(sagaCall("cycle/1/a", { kind, input }));
    assert.equal((await call("do", "")).status, 200);
    assert.match(await (await call("undo", "reads")).text(), /has no JSON/);
    assert.equal((await call("undo", "")).status, 200);
  });

  test("a signal's data that JSON would lose is refused with its name", async () => {
    await assert.rejects(node.client.signal("any", "paid", { seats: new Set([1]) }), /data\.seats/);
  });

  test("random values arrive unchanged", async () => {
    const play = await echo("order", Order);
    for (const [at, order] of [...randomOrders(10)].entries()) {
      assert.deepEqual((await play(`order-${at}`, order)).seen, [order, order, order]);
    }
  });

  test("a run has one value for each default", async () => {
    const play = await echo("booking", Booking);
    const [one, other] = [await play("a", { guests: [{}] }), await play("b", { guests: [{}] })];
    assert.deepEqual(one.seen, Array(3).fill(one.seen[0]));
    assert.notDeepEqual(one.seen[0], other.seen[0]);
    const repeated = await play("a", { guests: [{}] });
    assert.deepEqual([repeated.error.code, repeated.seen], ["require_failed", []]);
    assert.equal((await play("a", { guests: [] })).error.code, "other_content");
    assert.equal((await play("c", { guests: [] }, true)).error.code, "bad_input");
  });

  test("without a JSON Schema, the first function refuses a missing default", async () => {
    const play = await echo("dated", z.object({ at: z.date().default(() => new Date()) }));
    const { error, seen } = await play("d", {}, true);
    assert.match(JSON.stringify(error.body), /input\.at: it is made by a function/);
    assert.deepEqual(seen, []);
    assert.equal((await play("e", {})).seen.length, 3);
  });
});
