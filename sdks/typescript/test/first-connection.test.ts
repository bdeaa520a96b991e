// This test needs a process that has not used `fetch`, so it is alone in its file.

import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { test } from "node:test";

import { Handfast } from "../src/index.js";
import { serve } from "./support/http.js";

test("a request is repeated if the first connection of the process closes at once", async () => {
  await using server = await serve((_, response) => response.end('{"is":"answered"}'));
  server.http.once("connection", (socket: Socket) => socket.destroy());
  const { transport } = new Handfast(server.url);
  assert.deepEqual(await transport.request("POST", "/x", { body: {} }), { is: "answered" });
});
