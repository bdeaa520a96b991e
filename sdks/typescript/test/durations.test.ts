import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { msOf } from "../src/fields/durations.js";
import { RetryLater } from "../src/index.js";
import { steps } from "../src/web.js";
import { sagaCall } from "./service/support.js";
import { needsPostgres, newPostgres } from "./support/databases.js";
import { createTable } from "../src/barrier.js";

test("a text has exactly the node's units", () => {
  const cases = readFileSync(
    new URL("../../../conformance/durations.txt", import.meta.url),
    "utf8",
  );
  const lines = [...cases.matchAll(/^(\w+) \| (.*)$/gm)];
  assert.ok(lines.length > 50);
  for (const [, expected, text] of lines) {
    assert.equal(String(msOf({ delay: text }, "delay") ?? "refused"), expected, text);
  }
  assert.equal(msOf({ delay: "1.1s" }, "delay"), 1100);
});

test("`RetryLater` passes a long wait on", needsPostgres, async () => {
  await using db = await newPostgres();
  await createTable(db.pool);
  const handler = steps({ pool: db.pool, secret: false }).handler(() => {
    throw new RetryLater("1 month");
  });
  assert.equal((await handler(sagaCall("a"))).headers.get("retry-after"), "2630016");
});
