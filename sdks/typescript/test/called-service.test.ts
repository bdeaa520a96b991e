import assert from "node:assert/strict";
import { type IncomingMessage, request as httpRequest } from "node:http";
import { after, before, describe, test } from "node:test";

import express from "express";

import { joining } from "../src/express.js";
import { type TestNode, startNode } from "../src/testing.js";
import { gate } from "./service/support.js";
import { needsPostgres, newPostgres } from "./support/databases.js";
import { serve } from "./support/http.js";

describe("a called service", needsPostgres, () => {
  let db: Awaited<ReturnType<typeof newPostgres>>;
  let node: TestNode;
  before(async () => {
    db = await newPostgres();
    await db.rows("CREATE TABLE item (id integer PRIMARY KEY)");
    node = await startNode({ resources: { db: db.url } });
  });
  after(async () => {
    await node.stop();
    await db.drop();
  });

  test("a write in a listener for a body that arrives late is in the transaction", async () => {
    const [app, listens] = [express(), gate()];
    app.post(
      "/",
      joining(node.client, async (tx, request: express.Request, response: express.Response) => {
        await tx.join("db", db.pool);
        const insert = () => db.pool.query("INSERT INTO item VALUES (1)");
        request.on("end", () => void insert().then(() => response.end())).resume();
        listens.open();
      }),
    );
    await using server = await serve(app);
    const failing = node.client.transaction(undefined, async (tx) => {
      const sent = httpRequest(server.url, { method: "POST", headers: tx.headers() });
      const responded = new Promise<IncomingMessage>((resolve) => sent.on("response", resolve));
      sent.write("a");
      await listens.opened;
      sent.end();
      assert.equal(tx.joined((await responded).resume()).statusCode, 200);
      assert.fail("no credit");
    });
    await assert.rejects(failing, /no credit/);
    assert.equal((await db.rows("SELECT 1 FROM item")).length, 0);
  });

  test("two responses of a plain block without branches do not hide a lost call", async () => {
    const hf = node.client;
    const failing = hf.transaction(undefined, async (tx) => {
      tx.headers();
      const headers = tx.headers();
      tx.joined((await hf.join(headers, () => null)).headers);
      tx.joined((await hf.join(headers, () => null)).headers);
    });
    await assert.rejects(failing, /`call1`/);
  });
});
