// The test mode, on real databases and without a node.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { z } from "zod";

import {
  Handfast,
  type StartsSagas,
  type Transaction,
  localTransaction,
  saga,
} from "../src/index.js";
import { recording } from "../src/testing.js";
import { DATABASES, number } from "./service/support.js";
import { serve } from "./support/http.js";

let requests = 0;
const server = await serve((_, response) => response.end(String(++requests)));
after(server.close);
const hf = new Handfast(server.url, { literalStrings: true });
const Booking = z.object({ note: z.string(), seats: z.int().default(2) });
const booking = saga("booking", { version: 3, input: Booking });
const data = { note: "{{input.x}} {{'{{'}} \\", id: 1234567890123456789n };

for (const { name, needs, open } of DATABASES) {
  test(`a recorded block on ${name} stays in the test's transaction`, needs, async () => {
    await using db = await open();
    await db.rows("CREATE TABLE item (id int)");
    const sum = () => number(db, "SELECT coalesce(sum(id), 0) FROM item");
    const write = async (tx: Transaction & StartsSagas) => {
      await tx.join("db", db.pool);
      await db.rows("INSERT INTO item VALUES (1)");
      await tx.deliver("tell", "mailer", { message: { type: "Booked", data } });
      await tx.deliver("sorry", "mailer", { do: "POST /sorry", when: "aborted" });
      await localTransaction(db.pool, async () => {
        await tx.startSaga("booking", { gid: "dropped" });
        throw new Error("nested");
      }).catch(String);
    };
    for (const isInTransaction of [true, false]) {
      using recorded = recording();
      // The pool has only ever needed one connection.
      if (isInTransaction) await db.rows("BEGIN");
      await hf.transaction("once", write);
      assert.equal((await hf.transaction("once", write)).ran, false);
      await assert.rejects(
        hf.transaction(undefined, (tx) => write(tx).then(() => assert.fail("no"))),
        { message: "no" },
      );
      const ask = { resource: "shop", call: "POST /ask" };
      await hf.outbox(undefined, db.pool, { ask }, async (client, outbox) => {
        await client.query("INSERT INTO item VALUES (10)");
        await outbox.startSaga(booking, { gid: "b", input: { note: data.note } });
        assert.equal(recorded.started.length, 0);
      });
      assert.deepEqual(recorded.delivered, [
        { name: "tell", resource: "mailer", type: "Booked", data },
        { name: "sorry", resource: "mailer", call: "POST /sorry" },
      ]);
      const input = { note: data.note, seats: 2 };
      assert.deepEqual(recorded.started, [{ saga: "booking", version: 3, gid: "b", input }]);
      assert.equal(await sum(), 11);
      await db.rows("ROLLBACK");
      assert.equal(await sum(), isInTransaction ? 0 : 11);
    }
  });
}

test("a recording gives outputs, and refuses all that needs a node", async () => {
  using recorded = recording();
  const pay = () => hf.transaction(undefined, (tx) => tx.step("pay", "bank", { do: "POST /pay" }));
  await assert.rejects(pay(), /recorded\.respond\("pay"/);
  recorded.respond("pay", { id: 7 });
  const paid = await pay();
  assert.deepEqual([paid.value, paid.output("pay")], [{ id: 7 }, { id: 7 }]);
  const run = await hf.startSaga("booking", { gid: "b", input: data });
  assert.deepEqual(recorded.started, [{ saga: "booking", gid: "b", input: data }]);
  for (const call of [() => run.result(), () => hf.saga("booking"), () => hf.lock("a")]) {
    await assert.rejects(call, /use `startNode`/);
  }
  recorded.stop();
  assert.equal(await hf.transport.request("GET", "/"), 1);
});
