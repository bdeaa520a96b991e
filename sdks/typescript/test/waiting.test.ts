import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Decimal, Handfast, template, TooLateError, type Transaction } from "../src/index.js";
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

test("a block has a list, a fallback, several signals and a message after its abort", async () => {
  const literal = new Handfast(node.url, { literalStrings: true });
  const input = { lines: [{ sku: "a" }, { sku: "{{" }, { sku: "b" }] };
  // These braces would no longer match if the expressions were escaped like text.
  const [for_each, accept] = ["input.lines.filter(it, it.sku != '{{')", "data == '{{'"];
  const block = async (tx: Transaction) => {
    const sorry = template("POST /sorry/{{reason.code}}");
    await tx.deliver("sorry", "shop", { do: sorry, when: "aborted" });
    const put = { call: template("PUT /stock/{{index}}"), body: template("{{item}}") };
    const stock = await tx.step("stock", "shop", { do: put, for_each, at_once: 1 });
    assert.deepEqual(stock, [{ sku: "a" }, { sku: "b" }]);
    assert.equal(
      await tx.step("card", "shop", { do: "POST /refuse", on_refusal: "continue" }),
      null,
    );
    const signalled = waits(tx.gid).then(async () => {
      const { status } = await hf.signal(tx.gid, "approved", "other");
      await hf.signal(tx.gid, "rejected", "{{");
      return status;
    });
    const review = await tx.wait("review", { signals: ["approved", "rejected"], accept });
    assert.deepEqual([await signalled, review], ["ignored", { signal: "rejected", data: "{{" }]);
    throw new Error("no order");
  };
  await assert.rejects(literal.transaction("lines", block, { input }), { message: "no order" });
  await until(async () => (await hf.get("lines")).state === "aborted");
  const paths = ["/stock/0", "/stock/1", "/refuse", "/sorry/caller_abort"];
  assert.deepEqual(service.paths("lines"), paths);
});
