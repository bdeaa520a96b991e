import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Decimal, TooLateError } from "../src/index.js";
import { exactBranch } from "../src/request.js";
import { startNode } from "../src/testing.js";
import { until } from "./support/http.js";
import { echoService } from "./support/service.js";

const YEAR_MS = 365 * 86_400_000;
const service = await echoService();
const node = await startNode({ resources: { shop: service.resource } });
const hf = node.client;
after(() => Promise.all([node.stop(), service.close()]));

const paid = { name: "paid", kind: "wait", signal: "payment", within_ms: YEAR_MS } as const;
const waits = (gid: string) => until(async () => !!(await hf.get(gid)).waiting?.length);

test("a wait that times out undoes a year later", async () => {
  const book = { name: "a", resource: "shop", do: "POST /book", undo: "POST /undo" };
  await hf.defineSaga({ name: "order", version: 1, branches: [{ ...book, kind: "step" }, paid] });
  const { gid } = await hf.startSaga("order");
  await waits(gid);
  await node.advance(YEAR_MS);
  assert.equal((await hf.wait(gid)).transaction?.reason?.code, "wait_timeout");
  await assert.rejects(hf.signal(gid, "payment"), TooLateError);
  await until(async () => (await hf.get(gid)).state === "aborted");
  assert.deepEqual(service.paths(gid), ["/book", "/undo"]);
});

test("a block waits for a signal, skips and requires", async () => {
  const price = new Decimal("1234567890.12345678901234567891");
  const running = hf.transaction("block", async (tx) => {
    const signalled = waits(tx.gid).then(() => hf.signal(tx.gid, "payment", price));
    assert.deepEqual(await tx.wait("paid", { signal: "payment" }), price);
    assert.equal((await signalled).status, "taken");
    assert.equal(await tx.step("a", "shop", { do: "POST /a", if: "paid < 9" }), null);
    await tx.wait("check", { require: "paid < 9" });
  });
  await assert.rejects(running, { code: "require_failed" });
  assert.deepEqual(service.paths("block"), []);
});

test("the parameters of a SQL step keep their digits", () => {
  const sent = exactBranch({ name: "a", undo: { sql: [["SELECT $1", [2n ** 70n], {}]] } });
  assert.deepEqual(sent.undo, { sql: [["SELECT $1", ["1180591620717411303424"], {}]] });
});
