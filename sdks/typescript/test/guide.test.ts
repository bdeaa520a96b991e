// The guide quotes these tests, in its pages on testing and on versions.

import assert from "node:assert/strict";
import { test } from "node:test";

import { z } from "zod";

import { type AnySaga, saga, template } from "../src/index.js";
import { startNode } from "../src/testing.js";

class FakeProvider {
  charges = new Set<string>(); // by idempotency key
  insured = new Set<string>();
  lostResponses = 0;

  charge(key: string): void {
    this.charges.add(key);
    if (this.lostResponses-- > 0) throw new Error("the response is lost");
  }
}

function declareBooking(version: number, provider: FakeProvider) {
  const booking = saga("booking", { version, deadline: "1d" })
    .external("charge", {
      do: ({ key }) => provider.charge(key),
      undo: ({ key }) => void provider.charges.delete(key),
    })
    .wait("confirmed", { signal: "confirmed", within: "30m" });
  if (version >= 2) {
    booking.afterCommit("insure", { do: ({ gid }) => void provider.insured.add(gid) });
  }
  return booking;
}

test("an unconfirmed booking is charged once and refunded", async () => {
  const provider = new FakeProvider();
  provider.lostResponses = 2;
  const booking = declareBooking(1, provider);
  await using node = await startNode();
  await node.worker(booking, { onError: () => undefined });

  await node.client.startSaga(booking, { gid: "booking-1", input: {} });
  await node.settle("booking-1");
  assert.equal(provider.charges.size, 1);

  await node.advance(30 * 60_000);
  assert.equal((await node.settle("booking-1")).state, "aborted");
  assert.equal(provider.charges.size, 0);
});

test("each run keeps its version", async () => {
  await using node = await startNode();
  const hf = node.client;
  const provider = new FakeProvider();
  const first = declareBooking(1, provider);
  const second = declareBooking(2, provider);
  const mondayWorker = await hf.worker(first).start();
  await hf.startSaga(first, { gid: "monday", input: {} });
  await mondayWorker.stop();

  const tuesdayWorker = await hf.worker([first, second]).start();
  await hf.startSaga(second, { gid: "tuesday", input: {} });
  for (const gid of ["monday", "tuesday"]) {
    await hf.signal(gid, "confirmed");
    assert.equal((await node.settle(gid)).state, "committed");
  }
  await tuesdayWorker.stop();
  assert.deepEqual([...provider.insured], ["tuesday"]);
});

test("an old version keeps its own input type", async () => {
  const declare = (version: number, input: z.ZodObject) =>
    saga("booking", { version, input }).external("hold", {
      do: ({ input }) => input,
      undo: () => undefined,
    });
  const SeatV1 = z.object({ seat: z.string() });
  const SeatV2 = SeatV1.extend({ insured: z.boolean().optional() });
  const first = declare(1, SeatV1);
  const second = declare(2, SeatV2);

  await using node = await startNode();
  await (await node.worker(first)).stop();
  await assert.rejects(node.worker([declare(1, SeatV2), second]), {
    code: "saga_version_taken",
    message: /its own unchanged copy of that type/,
  });
  await node.worker([first, second]);
  for (const [booking, input] of [
    [first, { seat: "A1" }],
    [second, { seat: "A2", insured: true }],
  ] as const) {
    assert.deepEqual((await node.client.saga(booking, { input })).output("hold"), input);
  }
});

test("an old parent keeps starting its old child", async () => {
  const work = { do: () => undefined, undo: () => undefined };
  const declareShipping = (version: number) => saga("shipping", { version }).external("post", work);
  const declareOrder = (version: number, shipping: AnySaga) =>
    saga("order", { version })
      .external("charge", work)
      .startSaga("ship", shipping, { gid: template("ship-{{gid}}"), input: {} });
  const [shippingV1, shippingV2] = [declareShipping(1), declareShipping(2)];
  const [orderV1, orderV2] = [declareOrder(1, shippingV1), declareOrder(2, shippingV2)];

  await using node = await startNode();
  await (await node.worker([shippingV1, orderV1])).stop();
  await assert.rejects(node.worker([shippingV1, shippingV2, declareOrder(1, shippingV2)]), {
    code: "saga_version_taken",
    message: /keep starting the old one/,
  });
  await node.worker([shippingV1, shippingV2, orderV1, orderV2]);
  for (const [index, order] of [orderV1, orderV2].entries()) {
    await node.settle((await node.client.startSaga(order, { gid: `o${index}`, input: {} })).gid);
    const shipped = await node.settle(`ship-o${index}`);
    assert.deepEqual([shipped.saga, shipped.state], [`shipping@${index + 1}`, "committed"]);
  }
});

test("the options in the guide's tables", async () => {
  const work = { do: () => undefined, undo: () => undefined };
  const child = saga("post-tickets", { version: 1 }).external("post", work);
  const evening = saga("evening", { version: 1 })
    .external("seat", { ...work, retry: { attempts: 8, within: "1h", first: "2s", cap: "1m" } })
    .external("parking", { ...work, after: [], timeout: "1m" })
    .external("charge", { ...work, after: ["seat", "parking"] })
    .startSaga("post", child, { gid: template("post-{{gid}}"), input: {} });
  await using node = await startNode();
  await node.worker([child, evening]);
  await node.client.startSaga(evening, { gid: "a", input: {} });
  for (const gid of ["a", "post-a"]) assert.equal((await node.settle(gid)).state, "committed");
});
