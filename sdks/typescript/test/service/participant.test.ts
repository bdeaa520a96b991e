import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import type { Connection, IncomingEvent } from "../../src/index.js";
import { BadMessage, barrier, fromStored, Handfast, Participant } from "../../src/index.js";
import { readMessage, Refusal, UnknownError } from "../../src/index.js";
import { startNode, type TestNode } from "../../src/testing.js";
import { until } from "../support/http.js";
import { collectWarnings } from "../support/warnings.js";
import { type Database, DATABASES, number } from "./support.js";

// The tests of the other SDKs expect the same key and stored form for this event.
const IDENTITY = { source: "/shop", id: "ö-1", type: "Placed", correlationid: "order-1" };
const PLACED = JSON.stringify({ specversion: "1.0", ...IDENTITY, data: "{{text}}" });
const GID = "event-3a416b7844af9b5ec045e69c10d3f797";

const working =
  <T>(then: (event: IncomingEvent) => T) =>
  async (event: IncomingEvent, db: Connection) => {
    await db.query("INSERT INTO work VALUES (1)");
    return then(event);
  };
const pay = working(({ data }) => [{ stream: "pay-1", type: "Paid", data }]);
const refuse = working(() => {
  throw new Refusal({ why: "no" });
});

for (const { name, needs, open } of DATABASES) {
  describe(`participants in ${name}`, needs, () => {
    let node: TestNode, db: Database;
    before(async () => {
      [node, db] = await Promise.all([startNode(), open()]);
      await barrier.createTable(db.pool);
      await db.rows("CREATE TABLE work (n int)");
    });
    after(() => Promise.all([node.stop(), db.drop()]));
    /** How often the work has committed since the last look. */
    const works = async () => {
      const count = await number(db, "SELECT count(*) FROM work");
      await db.rows("DELETE FROM work");
      return count;
    };

    test("events that were committed but not published are published once", async () => {
      const { events } = node.client;
      await events.append([{ stream: "order-1", type: "Placed", id: "p-1", data: 2n ** 70n }]);
      const placed = fromStored((await events.page()).events[0]!);
      const cut = new Handfast(node.url, {
        timeoutMs: 0,
        fetch: () => Promise.reject(new Error()),
      });
      await assert.rejects(
        new Participant(cut, "payment", db.pool).handle(placed, pay),
        UnknownError,
      );
      assert.deepEqual([await works(), await events.lastPosition()], [1, 1]);

      // The second event ends the worker, and emits nothing.
      await events.append([{ stream: "order-1", type: "Placed" }]);
      const [payment, end] = [
        new Participant(node.client, "payment", db.pool),
        new AbortController(),
      ];
      assert.equal((await payment.createGroup({ types: ["Placed"] })).settings.stop_loops, true);
      await payment.work(
        working(() => (end.abort(), [])),
        { signal: end.signal },
      );
      await payment.handle(placed, refuse);
      const paid = (await events.page({ types: ["Paid"] })).events;
      const about = { causationid: "p-1", correlationid: "p-1", source: "payment" };
      assert.deepEqual(
        paid.map(({ stream, data, metadata }) => [stream, data, metadata]),
        [["pay-1", 2n ** 70n, about]],
      );
      assert.deepEqual([await works(), fromStored(paid[0]!).correlationid], [1, "p-1"]);
    });

    test("an outage of the database uses up no attempts, but a bug does", async (t) => {
      const warnings = collectWarnings(t, "HANDFAST_PARTICIPANT");
      const [{ events }, points] = [node.client, new Participant(node.client, "points", db.pool)];
      await points.createGroup({ types: ["Won"], retry: { attempts: 1 } });
      await events.append([{ stream: "good", type: "Won" }]);
      const refused = () => Promise.reject(new Error("connect ECONNREFUSED"));
      const method = "getConnection" in db.pool ? "getConnection" : "connect";
      const outage = t.mock.method(db.pool as unknown as Record<string, () => unknown>, method);
      outage.mock.mockImplementation(refused);
      const handler = working(({ subject }) => (subject === "good" ? [] : assert.fail("a bug")));
      const failingKeys = async () => (await events.group("points").get()).failing ?? [];
      const start = () => {
        const stop = new AbortController();
        const ended = points.work(handler, { signal: stop.signal, onError: () => undefined });
        t.after(() => stop.abort());
        return () => (stop.abort(), ended);
      };

      const stopFirst = start();
      await until(() => outage.mock.callCount() > 0);
      await stopFirst();
      assert.deepEqual(await failingKeys(), []);

      const stopSecond = start();
      await until(() => warnings.length === 2);
      outage.mock.restore();
      await until(async () => (await events.group("points").get()).lag === 0);
      await events.append([{ stream: "bad", type: "Won" }]);
      await until(async () => (await failingKeys()).length > 0);
      await stopSecond();
      const keys = (await failingKeys()).map(({ key }) => key);
      assert.deepEqual([keys, await works()], [["bad"], 1]);
      assert.match(warnings[0]!, /`points` waits for its database: connect ECONNREFUSED/);
    });

    test("a broker gets the same deliveries each time", async () => {
      const heard: unknown[] = [];
      const fetch: typeof globalThis.fetch = async (_, init) => {
        heard.push(await new Response(init?.body).json());
        return Response.json({ gid: GID, outcome: "committed", state: "committed" });
      };
      const publishTo = { resource: "bus", to: "payments" };
      const hf = new Handfast(node.url, { fetch });
      const payment = new Participant(hf, "payment", db.pool, { publishTo });
      const [placed, event] = [readMessage(PLACED), { stream: "a", type: "Paid" }];
      await assert.rejects(payment.handle(placed, refuse), Refusal);
      for (const [bad, error] of [
        [[{ ...event, stream: "" }], /256 bytes/],
        [[{ ...event, data: "x".repeat(59_950) }], /at most 60000/],
        [Array.from({ length: 65 }, () => event), /at most 64/],
      ] as const) {
        await assert.rejects(
          payment.handle(
            placed,
            working(() => bad),
          ),
          error,
        );
      }
      assert.deepEqual([await works(), heard], [0, []]);
      await Promise.all([payment.handle(placed, pay), payment.handle(placed, pay)]);

      const key = `gid = '${GID}' AND branch = 'payment'`;
      const [row] = await db.rows(`SELECT begun_answer FROM handfast_barrier WHERE ${key}`);
      const stored = '[{"stream":"pay-1","type":"Paid","data":"{{text}}"}]';
      assert.deepEqual([await works(), row?.begun_answer], [1, Buffer.from(stored)]);
      const message = {
        to: "payments",
        type: "{{input.events.0.type}}",
        subject: "{{input.events.0.stream}}",
        data: "{{input.events.0.data}}",
        causationid: "{{input.causationid}}",
        correlationid: "{{input.correlationid}}",
      };
      const sent = {
        gid: GID,
        input: { causationid: "ö-1", correlationid: "order-1", events: JSON.parse(stored) },
        branches: [{ name: "0", resource: "bus", kind: "deliver", order_key: "pay-1", message }],
      };
      assert.deepEqual(heard, [sent, sent]);
    });

    test("a command is done once, and not after its undo", async () => {
      const payment = new Participant(node.client, "payment", db.pool);
      const copied = (gid: string, call: string) => ({
        "handfast-transaction": gid,
        "handfast-branch": "b",
        "handfast-call": call,
      });
      const more = {
        "Handfast-Attempt": 1,
        "Handfast-Reply-To": ["replies"],
        "Idempotency-Key": "k",
      };
      const send = (
        gid: string,
        call: string,
        work: (event: IncomingEvent, db: Connection) => unknown,
      ) => payment.answer(readMessage(PLACED, { ...copied(gid, call), ...more, "ü b": "ß" }), work);
      const reply = (headers: object, body: string) => ({
        to: "replies",
        headers,
        body: Buffer.from(body),
      });
      const one = working(() => 1);
      for (const work of [one, refuse]) {
        assert.deepEqual(await send("a", "do", work), reply(copied("a", "do"), "1"));
      }
      const refused = { ...copied("b", "do"), "handfast-answer": "refused" };
      assert.deepEqual(await send("b", "do", refuse), reply(refused, '{"why":"no"}'));
      assert.deepEqual(await send("c", "undo", refuse), reply(copied("c", "undo"), ""));
      assert.deepEqual([await send("c", "do", one), await works()], [undefined, 1]);
    });
  });
}

test("messages are read in both modes, and need an identity", () => {
  const headers = new Map<string, unknown>([
    ["ce-specversion", "1.0"],
    ["CE-ID", "%C3%B6-1"],
    ["ce_source", Buffer.from("/shop")],
    ["cloudEvents:type", "Placed"],
    ["cloudEvents_correlationid", "order-1"],
  ]);
  const event = { ...IDENTITY, subject: undefined, data: "{{text}}" };
  assert.deepEqual(readMessage(Buffer.from('"{{text}}"'), headers), event);
  assert.deepEqual(readMessage(PLACED), event);
  headers.set("Content-Type", "application/cloudevents+json");
  assert.deepEqual(readMessage(PLACED, headers), event);
  for (const name of ["specversion", "id", "source", "type"]) {
    assert.throws(
      () => readMessage(PLACED.replace(`"${name}"`, '"other"')),
      RegExp(`no .${name}.`),
    );
  }
  for (let end = 0; end < PLACED.length; end += 1) {
    assert.throws(() => readMessage(PLACED.slice(0, end)), BadMessage);
  }
  const plain = fromStored({ position: 7, stream: "a", version: 1, at_ms: 9, type: "A", data: 1 });
  assert.deepEqual([plain.source, plain.id, plain.subject], ["stored:9", "7", "a"]);
});
