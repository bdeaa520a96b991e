import assert from "node:assert/strict";
import { after, test } from "node:test";

import { startNode } from "../src/testing.js";

const node = await startNode();
const hf = node.client;
after(() => node.stop());

test("commands are listed with their reasons", async () => {
  const branches = [{ name: "paid", kind: "wait", signal: "payment" } as const];
  await hf.defineSaga({ name: "order", version: 1, branches }, { reason: "100 % für Zoë" });
  const expect = { A: { one_of: ["B"], within_ms: 1000 } };
  await hf.flows.apply({ flow: "f", start: "A", expect, completed: ["B"] }, { reason: "new" });
  await hf.flows.delete("f", { reason: "old" });
  const reasons = [];
  for await (const entry of hf.audit({ limit: 2, result: "done" })) reasons.push(entry.reason);
  assert.deepEqual(reasons, ["old", "new", "100 % für Zoë"]);
});
