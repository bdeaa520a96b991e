import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import type { Pool, Projection, wire } from "../../src/index.js";
import { Handfast, UnknownError } from "../../src/index.js";
import { startNode, type TestNode } from "../../src/testing.js";
import { until } from "../support/http.js";
import { DATABASES, gate, number } from "./support.js";

let node: TestNode;
before(async () => (node = await startNode()));
after(() => node.stop());

const append = (stream: string, ...all: unknown[]) =>
  node.client.events.append(all.map((data) => ({ stream, type: "A,B", data })));

function* generator(): Generator<number> {
  yield 1;
}

async function dataOf(events: AsyncIterable<wire.StoredEvent>): Promise<unknown[]> {
  const all = [];
  for await (const event of events) all.push(event.data);
  return all;
}

test("events are read page by page, with their digits", async () => {
  const [{ events }, all] = [node.client, [1, 2, 9007199254740993n]];
  await append("read", ...all);
  await events.append([{ stream: "read-2", type: "A", data: 4 }], { expect: "none" });
  assert.deepEqual(await dataOf(events.stream("read", { limit: 2 })), all);
  assert.deepEqual(
    await dataOf(events.stream("read", { limit: 2, backwards: true })),
    all.toReversed(),
  );
  assert.deepEqual(await dataOf(events.read({ prefix: "read", types: ["A,B"], limit: 1 })), all);
  await assert.rejects(events.append([{ stream: "read", type: "A" }], { expect: 2 }), {
    code: "events_conflict",
  });
  await assert.rejects(append("read", { seats: new Set(["12a"]) }), /a Map or Set/);
});

test("a transaction refuses an event of which JSON would lose a part", async () => {
  const events = [{ stream: "seats", type: "A", data: { seats: new Set(["12a"]) } }];
  for (const literalStrings of [false, true]) {
    const hf = new Handfast(node.url, { literalStrings });
    const block = hf.transaction(`seats-${literalStrings}`, (tx) => tx.events("note", { events }));
    await assert.rejects(block, /a Map or Set/);
  }
  assert.deepEqual(await dataOf(node.client.events.read({ prefix: "seats" })), []);
});

test("an append whose response is lost is unknown, and is stored once", async () => {
  const lossy: typeof fetch = (url, init) =>
    fetch(url, init).then(() => Promise.reject(new Error("lost")));
  const events = [{ stream: "lost", type: "A", data: 1 }];
  await assert.rejects(
    new Handfast(node.url, { timeoutMs: 0, fetch: lossy }).events.append(events),
    UnknownError,
  );
  assert.equal((await node.client.events.append(events)).repeated, true);
  assert.deepEqual(await dataOf(node.client.events.stream("lost")), [1]);
});

test("a follower resumes after the node was killed, and ends with its signal", async () => {
  const [stop, { events }] = [new AbortController(), new Handfast(node.url, { timeoutMs: 0 })];
  const follower = events.follow({ prefix: "follow", signal: stop.signal });
  await append("follow", 1);
  assert.equal((await follower.next()).value?.data, 1);
  const next = follower.next();
  await node.restart();
  await append("follow", 2);
  assert.equal((await next).value?.data, 2);
  const last = follower.next();
  stop.abort();
  assert.equal((await last).done, true);
});

describe("a worker", () => {
  const create = async (name: string) => {
    const group = node.client.events.group(name);
    await group.create({ prefix: name, retry: { first_ms: 10, cap_ms: 10 } });
    return group;
  };

  test("prints a handler's error, and gives the node its causes", async (t) => {
    const [group, stop] = [await create("causes"), new AbortController()];
    const printed = t.mock.method(console, "error", () => undefined);
    await append("causes-a", 1);
    // As Drizzle reports that none of a host's addresses has accepted the connection.
    const cause = new AggregateError([new Error("connect ECONNREFUSED")]);
    const error = new Error(`Failed query: ${"x".repeat(2000)}`, { cause });
    await group.work(
      () => {
        stop.abort();
        throw Object.assign(error, { password: "hunter2" });
      },
      { signal: stop.signal },
    );
    assert.match(JSON.stringify(await group.get()), /Failed query: x+: connect ECONNREFUSED"/);
    const output = printed.mock.calls.flatMap((call) => call.arguments).join();
    assert.match(output, /of the group causes has failed: Error: Failed query.*ECONNREFUSED/s);
    assert.doesNotMatch(output, /hunter2/);
  });

  test("keeps the order of a key through failures", async () => {
    const [group, stop, seen] = [await create("order"), new AbortController(), [] as string[]];
    await Promise.all([append("order-a", "a1", "a2", "a3"), append("order-b", "b1", "b2")]);
    await group.work(
      ({ data }, { tries }) => {
        if (data === "a2" && tries === 0) throw new Error("not yet");
        if (seen.push(data as string) === 5) stop.abort();
      },
      { signal: stop.signal, parallel: 1, onError: () => undefined },
    );
    assert.deepEqual(
      seen.toSorted((a, b) => a[0]!.localeCompare(b[0]!)),
      ["a1", "a2", "a3", "b1", "b2"],
    );
    assert.equal((await group.get()).lag, 0);
  });

  test("counts neither a generator nor a list with a failure as done", async () => {
    const [group, stop, seen] = [await create("undone"), new AbortController(), [] as number[]];
    const failed: unknown[] = [];
    await append("undone-a", 1, 2);
    await group.work(
      ({ data }, { tries }) => {
        if (data === 2) stop.abort();
        else seen.push(tries);
        if (data === 2 || tries === 2) return undefined;
        return tries === 0 ? generator() : [Promise.reject(new Error("not yet"))];
      },
      { signal: stop.signal, onError: (_, { data }) => void failed.push(data) },
    );
    assert.deepEqual(seen, [0, 1, 2]);
    assert.deepEqual(failed, [1, 1]);
  });

  test("renews its lease, and gives back what it has not begun", async () => {
    const [group, stop, renewed] = [await create("renew"), new AbortController(), gate()];
    let renewals = 0;
    const counting: typeof fetch = (url, init) => {
      if (String(url).endsWith(":renew") && ++renewals === 4) renewed.open();
      return fetch(url, init);
    };
    await append("renew", 1, 2);
    const seen: unknown[] = [];
    await new Handfast(node.url, { fetch: counting }).events.group("renew").work(
      async ({ data }, { signal }) => {
        await renewed.opened;
        seen.push([data, signal.aborted]);
        stop.abort();
      },
      { signal: stop.signal, leaseMs: 2000 },
    );
    assert.deepEqual(seen, [[1, false]]);
    const { lag, leases = [] } = await group.get();
    assert.deepEqual([lag, leases], [1, []]);
  });

  test("signals a lost lease, and goes on when the node is back", async () => {
    const [group, stop] = [await create("loss"), new AbortController()];
    await append("loss", 1);
    let runs = 0;
    await group.work(
      async (_, { signal }) => {
        if (++runs > 1) return stop.abort();
        await node.kill();
        await until(() => signal.aborted);
        await node.restart();
      },
      { signal: stop.signal, leaseMs: 1000, parallel: 1 },
    );
    assert.equal(runs, 2);
  });

  test("ends if there is no such group", async () => {
    await assert.rejects(
      node.client.events.group("none").work(() => undefined),
      { status: 404 },
    );
  });
});

for (const { name, needs, open } of DATABASES) {
  describe(`a read model in ${name}`, needs, () => {
    const sums = (
      prefix: string,
      version = 1,
      check = (_: unknown): unknown => _,
    ): Projection<Pool> => ({
      ...{ name: "sums", version, tables: ["sums"], filter: { prefix } },
      create: (db, sql) => db.query(sql("CREATE TABLE {sums} (n int)")),
      async apply(db, events, sql) {
        for (const { data } of events) {
          await db.query(sql(`INSERT INTO {sums} VALUES (${Number(data) * version})`));
          check(data);
        }
      },
    });
    const SUM = "SELECT sum(n) FROM sums";

    test("has each event once, with two projectors, and is rebuilt by a new version", async (t) => {
      await using db = await open();
      // Both have the page with the first event before either applies it.
      const [stream, race] = [`twice-${name}`, gate()];
      let readers = 0;
      const racing: typeof fetch = async (url, init) => {
        const response = await fetch(url, init);
        if ((await response.clone().text()).includes(stream)) {
          if (++readers === 2) race.open();
          await race.opened;
        }
        return response;
      };
      const { events } = new Handfast(node.url, { fetch: racing });
      const both = [1, 2].map(() => events.projector(db.pool, sums(stream)));
      for (const one of both) await one.catchUp();
      const stop = new AbortController();
      t.after(() => stop.abort());
      const running = both.map((one) => one.run({ signal: stop.signal }));
      let position = 0;
      for (let n = 1; n <= 10; n++) ({ position } = await append(stream, n));
      await Promise.all(both.map((one) => one.reached(position)));
      assert.equal(await number(db, SUM), 55);
      await events.projector(db.pool, sums(stream, 2)).catchUp();
      await Promise.all(running);
      assert.equal(await number(db, SUM), 110);
      await assert.rejects(db.rows("SELECT * FROM sums__v1"));
    });

    test("waits for a list of promises, and refuses a generator", async () => {
      await using db = await open();
      const [stream, { events }] = [`listed-${name}`, node.client];
      await append(stream, 1, 2);
      const plain = sums(stream);
      const unrun = events.projector(db.pool, { ...plain, apply: generator });
      await assert.rejects(unrun.catchUp(), /returns a generator/);
      const listed: Projection<Pool> = {
        ...plain,
        apply: (db, all, sql) =>
          all.map(async (one) => {
            await events.lastPosition();
            await plain.apply(db, [one], sql);
          }),
      };
      await events.projector(db.pool, listed).catchUp();
      assert.equal(await number(db, SUM), 3);
    });

    test("names the cause of an error that has no message", async () => {
      await using db = await open();
      const stream = `causes-${name}`;
      await append(stream, 1);
      const projector = node.client.events.projector(db.pool, {
        ...sums(stream),
        apply: () => Promise.reject(new AggregateError([new Error("connect ECONNREFUSED")])),
      });
      await assert.rejects(projector.catchUp(), /was not applied: connect ECONNREFUSED$/);
    });

    test("stops before an event that fails, and skips none", async (t) => {
      await using db = await open();
      const [stream, { events }, stop] = [`fails-${name}`, node.client, new AbortController()];
      const { position } = await append(stream, 1, 2, 4);
      t.after(() => stop.abort());
      let isFixed = false;
      const projector = events.projector(
        db.pool,
        sums(stream, 1, (n) => assert.ok(isFixed || n !== 2)),
      );
      await assert.rejects(
        projector.catchUp(),
        new RegExp(`position ${position - 1} was not applied`),
      );
      assert.equal(await number(db, "SELECT sum(n) FROM sums__v1"), 1);
      const running = projector.run({ signal: stop.signal, onError: () => (isFixed = true) });
      await projector.reached(position);
      stop.abort();
      await running;
      assert.equal(await number(db, SUM), 7);
      await db.rows("UPDATE handfast_projection SET position = 999999");
      await assert.rejects(projector.run(), /another event store/);
    });
  });
}
