import assert from "node:assert/strict";
import { type IncomingMessage, request } from "node:http";
import { test } from "node:test";

import { joining } from "../src/express.js";
import { startNode } from "../src/testing.js";
import { serve } from "./support/http.js";

/** Follows a redirect as node-fetch and superagent do, whose responses do not show that. */
async function send(
  url: URL,
  method: string,
  headers: Record<string, string>,
): Promise<IncomingMessage> {
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    request(url, { method, headers, agent: false }, resolve).on("error", reject).end(),
  );
  const { location } = response.resume().headers;
  if (location === undefined) return response;
  return send(new URL(location, url), response.statusCode === 307 ? method : "GET", headers);
}

test("a client on `node:http` joins only if a redirect keeps its method", async (t) => {
  const node = await startNode();
  t.after(() => node.stop());
  const handler = joining(node.client, (_tx, _request, response) => response.end());
  await using server = await serve((incoming, response) => {
    const status = Number(incoming.url?.slice(1));
    if (status) response.writeHead(status, { location: "/" }).end();
    else handler(incoming, response, () => response.destroy());
  });
  const call = (method: string, status: number) =>
    node.client.transaction(undefined, async (tx) => {
      tx.joined(await send(new URL(`/${status}`, server.url), method, tx.headers()));
    });
  await call("POST", 307);
  await call("GET", 302);
  for (const status of [301, 302, 303]) await assert.rejects(call("POST", status), /into a GET/);
});
