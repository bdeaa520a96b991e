// Runs that wait for a lock, for their saga's queue, or for a delay.

import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { test } from "node:test";

import { AbortedError, Handfast, RetryLater, saga, template } from "../src/index.js";
import { startNode } from "../src/testing.js";
import { serve } from "./support/http.js";

test("a queued run is listed, shown and cancelled", async (t) => {
  const node = await startNode();
  t.after(() => node.stop());
  const hf = node.client;
  await hf.defineSaga({
    name: "booking",
    version: 1,
    deadline: "1h",
    locks: ["seat/A1"],
    branches: [{ name: "paid", kind: "wait", signal: "payment" }],
  });
  await hf.startSaga("booking", { gid: "ann" });
  await hf.transaction("save", (tx) => tx.startSaga("booking", { gid: "bob" }));
  await node.settle("save");

  const lines = [];
  for await (const line of hf.listRuns({ state: "queued" })) lines.push(line);
  assert.deepEqual(
    lines.map((line) => [line.gid, line.state, line.queued?.locks]),
    [["bob", "running", ["seat/A1"]]],
  );
  assert.equal((await hf.get("bob")).queued?.behind, "ann");
  assert.equal((await node.settle("bob")).queued?.behind, "ann");
  const repeat = hf.saga("booking", { gid: "bob", wait: "none" });
  await assert.rejects(repeat, /it is queued for `seat\/A1`/);

  const run = hf.getRun("booking", "bob");
  await run.cancel();
  await assert.rejects(run.result(), AbortedError);
});

test("a saga's queue is checked, and is part of its definition", () => {
  const definition = (queue?: object) => saga("a", { version: 1, queue }).definition();
  assert.deepEqual(definition(), { name: "a", version: 1, edition: 2027, branches: [] });
  assert.deepEqual(definition({ key: template("{{input.tenant}}"), concurrency: 5 }).queue, {
    key: "{{input.tenant}}",
    concurrency: 5,
  });
  assert.throws(() => definition({}), /`key`, `concurrency` or both/);
  assert.throws(() => definition({ concurency: 1 }), /write `concurrency`/);
  for (const concurrency of [0, 1.5, 10_001]) {
    assert.throws(() => definition({ concurrency }), /from 1 to 10000/);
  }
});

test("a delayed start sends its delay, and waits beyond the 202", async () => {
  const queued = { since_ms: 1, locks: [], key: "acme", delayed_until_ms: 60_000 };
  const bodies: unknown[] = [];
  await using server = await serve(async (request, response) => {
    const isStart = request.method === "POST";
    if (isStart) bodies.push(await json(request));
    const run = isStart ? { outcome: "unknown", queued } : { outcome: "committed" };
    response.writeHead(isStart ? 202 : 200).end(JSON.stringify({ gid: "a", ...run }));
  });
  const hf = new Handfast(server.url);
  assert.equal((await hf.saga("order", { gid: "a", delay_ms: 60_000 })).outcome, "committed");
  assert.deepEqual(bodies, [{ gid: "a", delay_ms: 60_000 }]);
  await assert.rejects(
    hf.saga("order", { gid: "a", wait: "none" }),
    /it is queued under the key `acme` with a delay until 1970-01-01T00:01/,
  );
});

test("`settle` returns a delayed run, and waits for one whose delay is over", async () => {
  await using node = await startNode();
  const renewal = saga("renewal", { version: 1, deadline: "1h" }).external("charge", {
    do: () => null,
  });
  await node.worker(renewal);
  await node.client.startSaga(renewal, { gid: "ann", input: {}, delay: "1h" });
  assert.ok((await node.settle("ann")).queued);
  await node.advance(3_600_000);
  assert.equal((await node.settle("ann")).state, "committed");
});

test("`settle` returns a queued run only if all slots stay taken", async () => {
  for (const [concurrency, state] of [
    [1, "running"],
    [2, "committed"],
  ] as const) {
    await using node = await startNode();
    const called = new Set<string>();
    const book = ({ gid }: { gid: string }): void => {
      if (called.has(gid)) return;
      called.add(gid);
      throw new RetryLater(60_000);
    };
    const limited = saga("import", { version: 1, deadline: "1h", queue: { concurrency } })
      .wait("paid", { signal: "paid" })
      .external("book", { do: book });
    await node.worker(limited);
    for (const gid of ["ann", "bob", "cat", "dan"]) {
      await node.client.startSaga(limited, { gid, input: {} });
      if (gid !== "ann") await node.client.signal(gid, "paid");
    }
    assert.equal((await node.settle("dan")).state, state);
    await node.client.signal("ann", "paid");
    assert.equal((await node.settle("dan")).state, "committed");
  }
});
