/** The gids that the client makes for a token with prefixes. */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";

import { Handfast } from "../src/index.js";
import { startNode } from "../src/testing.js";

test("only a gid that the client made gets the prefix", async () => {
  const settings = {
    "auth.tokens.shop.role": "operate",
    "auth.tokens.shop.sha256": createHash("sha256").update("t").digest("hex"),
    "auth.tokens.shop.prefixes": "shop-",
  };
  await using node = await startNode({ settings, token: "t" });
  const client = () => new Handfast(node.url, { token: "t" });
  const branch = { name: "e", resource: "events", events: [{ stream: "shop-1", type: "A" }] };
  const branches = [branch];
  await assert.rejects(client().run({ gid: "given", branches }), { code: "out_of_scope" });
  const hf = client();
  assert.match((await hf.run({ branches })).gid, /^shop-/);
  assert.equal(hf.transport.gidPrefix, "shop-");
  await hf.defineSaga({ name: "shop-note", version: 1, branches });
  assert.match((await client().saga("shop-note")).gid, /^shop-/);
  const block = await client().transaction(undefined, async (tx) => {
    await tx.add(branch);
    return tx.gid;
  });
  assert.match(block.gid, /^shop-/);
  assert.equal(block.value, block.gid);
});
