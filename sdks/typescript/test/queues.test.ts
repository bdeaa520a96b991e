// Runs that are started with a commit while another run holds their lock.

import assert from "node:assert/strict";
import { test } from "node:test";

import { AbortedError } from "../src/index.js";
import { startNode } from "../src/testing.js";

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
  const repeat = hf.saga("booking", { gid: "bob", wait: "none" });
  await assert.rejects(repeat, /it is queued for `seat\/A1`/);

  const run = hf.getRun("booking", "bob");
  await run.cancel();
  await assert.rejects(run.result(), AbortedError);
});
