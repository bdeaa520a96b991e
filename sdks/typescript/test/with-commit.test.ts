// What `withCommit` writes and refuses. `orms/with-commit.test.js` has each driver and ORM.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { z } from "zod";

import {
  Decimal,
  Handfast,
  UnknownError,
  type WithCommit,
  localTransaction,
  outboxTable,
  saga,
  template,
} from "../src/index.js";
import * as limits from "../src/limits.js";
import { readOutbox, startNode } from "../src/testing.js";
import { steps } from "../src/web.js";
import { type TestDatabase, needsPostgres, newPostgres } from "./support/databases.js";

const Booking = z.object({ seat: z.string(), count: z.number().default(1) });
const booking = saga("booking", { version: 3, input: Booking }).external("hold", {
  do: ({ input }) => input.count,
});
const offline = new Handfast("http://127.0.0.1:1", { fetch: () => assert.fail("a request") });

/** An object with this many bytes in UTF-8, and more with escapes. */
const ofSize = (bytes: number) => ({ a: "é".repeat(100) + "x".repeat(bytes - 208) });

function ofDepth(depth: number): Record<string, unknown> {
  // Brackets in a text do not count.
  let value: Record<string, unknown> = { a: '\\"[{'.repeat(200) };
  for (let level = 1; level < depth; level += 1) value = { a: value };
  return value;
}

describe("withCommit", needsPostgres, () => {
  let db: TestDatabase<pg.Pool>;
  before(async () => {
    db = await newPostgres();
    await outboxTable.createTable(db.pool);
  });
  after(() => db.drop());

  const written = (work: (requests: WithCommit) => Promise<unknown>) =>
    localTransaction(db.pool, async (connection) => {
      await connection.query("DELETE FROM handfast_outbox");
      await work(offline.withCommit(connection));
      return readOutbox(connection);
    });

  test("the guide's message is written with its order", async () => {
    const [hf, pool] = [offline, db.pool];
    await pool.query("DELETE FROM handfast_outbox; CREATE TABLE orders (id int PRIMARY KEY)");
    await localTransaction(pool, async (db) => {
      await db.query("INSERT INTO orders VALUES (4)");
      const message = { type: "OrderPlaced", data: { order: 4 } };
      await hf.withCommit(db).deliver("mailer", { message, order_key: "ann" });
    });
    assert.deepEqual(await localTransaction(pool, readOutbox), [
      { deliver: "mailer", message: { type: "OrderPlaced", data: { order: 4 } }, order_key: "ann" },
    ]);
  });

  test("each method writes its request, with braces and digits as they are", async () => {
    const served = steps({ pool: db.pool, secret: false }).saga("served", {
      version: 1,
      resource: "shop",
    });
    const data = { id: 2n ** 63n + 1n, rate: new Decimal("0.12345678901234567890123") };
    const call = { call: "POST /mail", body: { text: "{{name}} \\ud800 \0" } };
    const message = { to: "orders", type: "Placed", data: { id: data.id } };
    let gid = "";
    const requests = await written(async (outbox) => {
      const labels = { customer: "{{ann}}", empty: "" };
      await outbox.startSaga(booking, { gid: "b1", input: { seat: "A1" }, labels, delay: "10m" });
      await outbox.startSaga(served, { gid: "s1", input: {} });
      ({ gid } = await outbox.startSaga("stored"));
      await outbox.signal("b1", "paid", data);
      await outbox.cancel("b1", { reason: "too dear" });
      await outbox.deliver("mailer", { do: call, order_key: "ann", retry: { attempts: 3 } });
      await outbox.deliver("kafka", { message, gid: "m1", delay_ms: 5 });
    });
    assert.deepEqual(requests, [
      {
        start: "booking",
        gid: "b1",
        version: 3,
        input: { seat: "A1", count: 1 },
        labels: { customer: "{{ann}}" },
        delay: "10m",
      },
      { start: "served", gid: "s1", version: 1, input: {}, marked_route: "/handfast/sagas" },
      { start: "stored", gid },
      { signal: "paid", gid: "b1", data },
      { cancel: "b1", reason: "too dear" },
      { deliver: "mailer", do: call, order_key: "ann", retry: { attempts: 3 } },
      { deliver: "kafka", message, gid: "m1", delay_ms: 5 },
    ]);
  });

  test("a mistake is refused before the INSERT", async () => {
    const filled = template("{{gid}}") as never;
    const nine = Object.fromEntries(Array.from("abcdefghi", (name) => [name, "x"]));
    const requests = await written(async (outbox) => {
      const start = (run: object) => () => outbox.startSaga("a", run);
      const deliver = (more: object) => () => outbox.deliver("a", { do: "POST /a", ...more });
      const mistakes: [() => Promise<unknown>, RegExp][] = [
        [() => outbox.startSaga(booking, { input: { seat: 1 as never } }), /input.seat/],
        [() => outbox.startSaga(booking, { input: { seat: filled } }), /template/],
        [() => outbox.startSaga(booking, { version: 1 } as never), /not that of booking@3/],
        [() => outbox.startSaga("a b"), /name of the saga/],
        [start({ gid: ".." }), /`gid` must be 1 to 64/],
        [start({ gid: filled }), /no templates/],
        [start({ input: { a: filled } }), /no template/],
        [start({ input: [1] }), /must be an object/],
        [start({ input: { a: "é".repeat(262_144) } }), /at most 524288/],
        [deliver({ do: { call: "POST /a", body: "é".repeat(524_288) } }), /at most 1048576/],
        [start({ input: ofDepth(200) }), /nested/],
        [() => outbox.signal("a", "paid", ofDepth(200)), /nested/],
        [deliver({ do: { call: "POST /a", body: ofDepth(200) } }), /nested/],
        [deliver({ until: new Date(Date.now() + 367 * 86_400_000).toISOString() }), /366 days/],
        [deliver({ until: "tomorrow" }), /`until` is no time/],
        [deliver({ until: "2020-02-30T00:00:00Z" }), /`until` is no time/],
        [() => outbox.cancel("a", { reason: "\ud800" }), /surrogate/],
        [start({ lables: {} }), /write `labels`/],
        [start({ labels: nine }), /at most 8/],
        [start({ labels: { a: "é".repeat(129) } }), /at most 256 bytes/],
        [start({ version: 0 }), /whole number/],
        [start({ delay: "soon" }), /must be a duration/],
        [start({ delay: "1s", delay_ms: 1 }), /given twice/],
        [() => outbox.signal("a", "paid", "\\\ud800"), /surrogate/],
        [() => outbox.signal("a", ""), /name of the signal/],
        [() => outbox.cancel("a", { reason: filled }), /no templates/],
        [deliver({ message: { type: "A" } }), /either `do` or `message`/],
        [deliver({ do: { call: "POST /a", bdy: 1 } }), /write `body`/],
        [deliver({ do: { call: "POST /a", body: new Set([1]) } }), /Map or Set/],
        [deliver({ do: filled }), /template/],
        [deliver({ retry: { atempts: 1 } }), /write `attempts`/],
        [deliver({ order_key: "a\n" }), /`order_key`/],
        [deliver({ delay: "1s", until: "2020-01-01T00:00:00Z" }), /keep one/],
      ];
      for (const [mistake, message] of mistakes) await assert.rejects(mistake, message);
      await outbox.cancel("a");
    });
    assert.deepEqual(requests, [{ cancel: "a" }]);
    for (const other of [undefined, {}, { query() {} }]) {
      assert.throws(() => offline.withCommit(other as never), /give a connection of `pg`/);
    }
  });

  test("each limit of the node is exact", async () => {
    const empty = '{"deliver":"r","message":{"type":"T","data":"\\u00e9"}}'.length;
    type Call = (outbox: WithCommit, size: number) => Promise<unknown>;
    const send = (outbox: WithCommit, fields: object) =>
      outbox.deliver("r", { message: { type: "T", ...fields } });
    const cases: [number, RegExp, Call][] = [
      [limits.INPUT_BYTES_MAX, /`input`/, (to, n) => to.startSaga("s", { input: ofSize(n) })],
      [limits.SIGNAL_DATA_BYTES_MAX, /`data`/, (to, n) => to.signal("g", "paid", ofSize(n))],
      [limits.DEPTH_MAX, /nested/, (to, n) => to.startSaga("s", { input: ofDepth(n - 1) })],
      [limits.DEPTH_MAX, /nested/, (to, n) => send(to, { data: ofDepth(n - 2) })],
      [limits.DELAY_MS_MAX, /`delay`/, (to, n) => to.startSaga("s", { delay_ms: n })],
      [
        limits.DELAY_MS_MAX,
        /`delay`/,
        (to, n) => to.deliver("r", { do: "PUT /", delay: `${n}ms` }),
      ],
      [limits.KEY_BYTES_MAX, /`message.type`/, (to, n) => send(to, { type: "T".repeat(n) })],
      [limits.KEY_BYTES_MAX, /`message.subject`/, (to, n) => send(to, { subject: "s".repeat(n) })],
      [limits.NAME_BYTES_MAX, /name of the signal/, (to, n) => to.signal("g", "s".repeat(n))],
      [
        limits.REQUEST_BYTES_MAX,
        /the request/,
        (to, n) => send(to, { data: "é" + "x".repeat(n - empty) }),
      ],
    ];
    const requests = await written(async (outbox) => {
      for (const [limit, field, call] of cases) {
        await call(outbox, limit);
        await assert.rejects(call(outbox, limit + 1), field);
      }
    });
    assert.equal(requests.length, cases.length);
  });

  test("a long reason is shortened between characters", async () => {
    const start = "x".repeat(limits.REASON_BYTES_MAX - 4);
    const requests = await written(async (outbox) => {
      for (const reason of [`${start}🦁`, `x${start}🦁`, `${start}🦁`.repeat(2000)]) {
        await outbox.cancel("g", { reason });
      }
    });
    const reasons = [`${start}🦁`, `x${start}`, `${start}🦁`];
    assert.deepEqual(
      requests,
      reasons.map((reason) => ({ cancel: "g", reason })),
    );
  });

  test("text is unchanged in a database without UTF-8", async (t) => {
    const url = new URL(`${db.url}_latin1`);
    const name = url.pathname.slice(1);
    await db.rows(`CREATE DATABASE ${name} ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0`);
    const pool = new pg.Pool({ connectionString: url.href });
    t.after(() => pool.end().then(() => db.rows(`DROP DATABASE ${name} WITH (FORCE)`)));
    await outboxTable.createTable(pool);
    const data = "Zoë Łoś 🦁 \\u00e9";
    await localTransaction(pool, (one) => offline.withCommit(one).signal("g", "paid", data));
    assert.deepEqual(await readOutbox(pool), [{ signal: "paid", gid: "g", data }]);
  });

  test("a transaction that has written needs one statement", async (t) => {
    await written(async (outbox) => {
      await outbox.cancel("first");
      const query = t.mock.method(pg.Client.prototype, "query");
      await outbox.cancel("second");
      assert.equal(query.mock.callCount(), 1);
    });
  });

  test("a BEGIN that is still on its way counts", async (t) => {
    const connection = await db.pool.connect();
    t.after(() => connection.release());
    const begun = connection.query("BEGIN");
    await offline.withCommit(connection).cancel("early");
    await begun;
    assert.deepEqual((await readOutbox(connection)).at(-1), { cancel: "early" });
    await connection.query("ROLLBACK");
  });

  test("a test node settles a run that is still in the table", async () => {
    await db.pool.query("DELETE FROM handfast_outbox");
    const settings = { "resources.shop.outbox": true };
    await using node = await startNode({ resources: { shop: db.url }, settings });
    await node.worker(booking);
    await localTransaction(db.pool, (connection) =>
      offline.withCommit(connection).startSaga(booking, { gid: "own", input: { seat: "A1" } }),
    );
    assert.equal((await node.settle("own")).state, "committed");
  });

  test("the handle waits for a run that appears later, and for the node", async () => {
    await using node = await startNode();
    await node.worker(booking);
    const start = { gid: "late", input: { seat: "A1" } };
    const run = await localTransaction(db.pool, (connection) =>
      node.client.withCommit(connection).startSaga(booking, start),
    );
    await assert.rejects(run.result({ timeoutMs: 0 }), {
      name: "UnknownError",
      message: /not appeared/,
    });
    const other = node.client.getRun(booking, "late");
    await assert.rejects(other.result(), { code: "no_such_transaction" });

    await node.kill();
    await assert.rejects(run.result({ timeoutMs: 0 }), UnknownError);
    const result = run.result();
    await node.restart();
    // In place of the node, which does not read this table.
    const row = (await readOutbox(db.pool)).at(-1);
    assert.ok(row && "start" in row);
    await node.client.startSaga(row.start, { gid: row.gid, input: row.input });
    assert.equal((await result).output("hold"), 1);
    assert.equal((await node.client.saga(booking, start)).gid, "late");
  });
});
