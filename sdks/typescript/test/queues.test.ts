// Runs that wait for a lock, for their saga's queue, or for a delay.

import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { test } from "node:test";

import { AbortedError, Handfast, saga, template } from "../src/index.js";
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
  assert.deepEqual(definition(), { name: "a", version: 1, branches: [] });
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
  const queued = { since_ms: 0, locks: [], delayed_until_ms: 10 };
  const delayed = { state: "running", queued };
  const views = [delayed, delayed, delayed, delayed, { state: "committed" }];
  let nowMs = 0;
  await using server = await serve(({ method }, response) => {
    response.end(JSON.stringify(method === "POST" ? { now_ms: nowMs } : views.shift()));
  });
  await using node = await startNode();
  node.url = server.url;
  assert.deepEqual(await node.settle("a"), delayed);
  nowMs = 10;
  assert.equal((await node.settle("a")).state, "committed");
});
