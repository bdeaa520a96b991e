import assert from "node:assert/strict";
import { after, test } from "node:test";

import {
  AbortedError,
  Decimal,
  Handfast,
  type Transaction,
  UnknownError,
  template,
} from "../src/index.js";
import { startNode } from "../src/testing.js";
import { until } from "./support/http.js";
import { echoService } from "./support/service.js";

const service = await echoService();
const node = await startNode({ resources: { shop: service.resource } });
const hf = node.client;
after(() => Promise.all([node.stop(), service.close()]));

const book = { do: { call: "POST /book", body: { id: 2n ** 63n + 1n } }, undo: "POST /unbook" };
const ended = (gid: string) => until(async () => !(await hf.get(gid)).state.endsWith("ing"));

test("a whole transaction gets a gid, and its outputs keep their digits", async () => {
  const done = await hf.run({ branches: [{ name: "a", resource: "shop", kind: "step", ...book }] });
  assert.deepEqual(done.output("a"), { id: 9223372036854775809n });
  assert.deepEqual(service.paths(done.gid), ["/book"]);
  assert.throws(() => done.output("b"), RangeError);
});

test("a number in an input or a body arrives with all its digits", async () => {
  const input = { price: new Decimal("99999999999999.99"), id: 2n ** 70n };
  const body = [template("{{input.price}}"), template("{{input.id}}"), input.price, input.id];
  const branch = { name: "a", resource: "shop", kind: "step" } as const;
  const { gid } = await hf.run({ input, branches: [{ ...branch, do: { call: "POST /a", body } }] });
  const sent = "99999999999999.99,1180591620717411303424";
  assert.equal(service.of(gid)[0]?.body, `[${sent},${sent}]`);
});

test("a saga runs with its input", async () => {
  const branches = [
    { name: "a", resource: "shop", kind: "step", do: "PUT /{{input.to}}" },
  ] as const;
  await hf.defineSaga({ name: "trip", version: 1, branches: [...branches] });
  assert.deepEqual(service.paths((await hf.saga("trip", { input: { to: "x" } })).gid), ["/x"]);
  await assert.rejects(hf.saga("trip", { input: { to: "refuse" } }), AbortedError);
  await assert.rejects(hf.saga("none"), {
    name: "ProblemError",
    status: 404,
    message: /"none"\. Use a name/,
  });
  await hf.deleteSaga("trip");
  await assert.rejects(hf.saga("trip"), { name: "ProblemError", status: 404 });
});

test("a block uses outputs, and runs once", async () => {
  const block = async (tx: Transaction) => {
    const { id } = await tx.step<{ id: bigint }>("book", "shop", book);
    await tx.reserve("card", "shop", { try: "POST /try", confirm: "POST /ok", cancel: "POST /no" });
    await tx.deliver("mail", "shop", { do: "POST /mail" });
    const data = { price: new Decimal("0.12345678901234567891") };
    await tx.events("log", { events: [{ stream: "trip", type: "Booked", data }] });
    return id;
  };
  const first = await hf.transaction("once", block, { ack: "applied" });
  assert.deepEqual([first.ran, first.value], [true, 2n ** 63n + 1n]);
  const second = await hf.transaction("once", block, { ack: "applied" });
  assert.deepEqual([second.ran, second.output("book")], [false, { id: first.value }]);
  await ended("once");
  assert.deepEqual(service.paths("once").sort(), ["/book", "/mail", "/ok", "/try"]);
  const { answer } = await hf.transport.call("GET", "/v1/streams/trip");
  assert.match(answer!.text, /"price":0.12345678901234567891/);
});

test("a block without branches commits", async () => {
  assert.equal((await hf.transaction(undefined, () => 7)).value, 7);
});

test("the block's error undoes its steps, and is thrown on", async () => {
  const error = new Error("no credit");
  const block = async (tx: Transaction) => {
    await tx.step("book", "shop", book);
    throw error;
  };
  await assert.rejects(hf.transaction("thrown", block), (seen) => seen === error);
  await ended("thrown");
  assert.deepEqual(service.paths("thrown"), ["/book", "/unbook"]);
  await assert.rejects(hf.transaction("thrown", block), AbortedError);
});

test("a refusal has its branch and the service's response", async () => {
  const refuse = { do: { call: "POST /refuse", body: { why: "full" } } };
  await assert.rejects(
    hf.transaction(undefined, (tx) => tx.step("room", "shop", refuse)),
    { name: "AbortedError", code: "service_refused", branch: "room", body: { why: "full" } },
  );
});

test("a call that fails aborts, even if nobody awaits it", async () => {
  let leaked: Transaction | undefined;
  const block = (tx: Transaction) => {
    leaked = tx;
    void tx.deliver("good", "shop", { do: "POST /mail" });
    void tx.deliver("bad", "nowhere", { do: "POST /mail" });
  };
  await assert.rejects(hf.transaction("unawaited", block), { code: "unknown_resource" });
  assert.equal((await hf.wait("unawaited")).outcome, "aborted");
  await assert.rejects(leaked!.deliver("late", "shop", { do: "POST /mail" }), /has ended/);
});

test("a commit that a database has not applied yet is committed, without polling", async () => {
  const slow = new Handfast(node.url, {
    async fetch(url, init) {
      assert.equal(init?.method, "POST");
      const response = await fetch(url, init);
      if (!String(url).endsWith(":commit")) return response;
      const pending = { gid: "slow", outcome: "unknown", state: "committing" };
      return Response.json(pending, { status: 202 });
    },
  });
  assert.equal((await slow.transaction("slow", () => 7, { timeoutMs: 0 })).outcome, "committed");
});

test("a commit that cannot be sent is unknown", async () => {
  const impatient = new Handfast(node.url, { timeoutMs: 0 });
  const block = async (tx: Transaction) => {
    await tx.step("book", "shop", book);
    await node.kill();
  };
  await assert.rejects(impatient.transaction("away", block), UnknownError);
  await node.restart();
  assert.equal((await hf.wait("away", { timeoutMs: 0 })).outcome, "unknown");
  await assert.rejects(hf.wait("never"), { code: "no_such_transaction" });
});

test("a node that cannot start says why", async () => {
  await assert.rejects(startNode({ settings: { no_such_key: 1 } }), /no_such_key/);
  await assert.rejects(startNode({ binary: "./no-such-binary" }), /HANDFAST_BINARY/);
});

test("a delivery's `after` is sent only if it is set, also if it is empty", async () => {
  const sent: unknown[] = [];
  const noting = new Handfast(node.url, {
    fetch(url, init) {
      const body = JSON.parse(init?.body as string) as { kind?: string; after?: string[] };
      if (body.kind === "deliver") sent.push(body.after);
      return fetch(url, init);
    },
  });
  await noting.transaction(undefined, async (tx) => {
    await tx.deliver("unset", "shop", { do: "POST /tell" });
    await tx.deliver("empty", "shop", { do: "POST /tell", after: [] });
  });
  assert.deepEqual(sent, [undefined, []]);
});
