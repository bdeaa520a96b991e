import assert from "node:assert/strict";
import { test } from "node:test";

import type { WorkerLink } from "../src/workers/link.js";
import { Reporter } from "../src/workers/reporter.js";

test("a result's lease is renewed while its report has no response", async () => {
  const whileSending: string[][] = [];
  await new Promise<void>((onIdle) => {
    const send = () => {
      whileSending.push(reporter.leases());
      reporter.noteLost([{ lease: "a", reason: "lost" }]);
      whileSending.push(reporter.leases());
      return Promise.resolve({ answer: { status: 200, json: { lease_ms: 1000 } } });
    };
    const link = { send } as unknown as WorkerLink;
    const reporter = new Reporter(link, new AbortController().signal, () => {
      whileSending.push(reporter.leases());
      onIdle();
    });
    for (const lease of ["a", "b"]) reporter.add({ lease, outcome: "done" }, "a step");
  });
  assert.deepEqual(whileSending, [["a", "b"], ["b"], []]);
});
