import assert from "node:assert/strict";
import { test } from "node:test";

import { createTable } from "../src/barrier.js";
import { Handfast } from "../src/index.js";
import { needsPostgres, newPostgres } from "./support/databases.js";
import { serve } from "./support/http.js";

test("a refused commit request does not drop the messages", needsPostgres, async () => {
  await using db = await newPostgres();
  await createTable(db.pool);
  const paths: unknown[] = [];
  await using node = await serve(({ url }, response) => {
    paths.push(url);
    const [status, body] = url?.endsWith(":commit")
      ? [503, { status: 503, code: "busy", title: "busy", detail: "busy" }]
      : [202, { gid: "g", outcome: "unknown", state: "open" }];
    response.writeHead(status).end(JSON.stringify(body));
  });
  const deliver = [{ name: "tell", resource: "shop", do: "POST /tell" }];
  const outbox = { ask: { resource: "shop", call: "GET /ask" }, deliver };

  const done = await new Handfast(node.url, { timeoutMs: 0 }).outbox("g", db.pool, outbox, () => 1);
  assert.deepEqual([done.outcome, done.value], ["committed", 1]);
  assert.deepEqual(paths, ["/v1/transactions", "/v1/transactions/g:commit"]);
});
