import assert from "node:assert/strict";
import type { RequestListener } from "node:http";
import { test } from "node:test";

import { Handfast, HandfastError, UnknownError, UnreachableError } from "../src/index.js";
import { serve } from "./support/http.js";

const request = { gid: "g", branches: [] };
const answer =
  (status: number, body: unknown): RequestListener =>
  (_, response) =>
    response.writeHead(status).end(JSON.stringify(body));
const problem = (status: number, code: string) =>
  answer(status, { status, code, title: code, detail: code });
const committed = answer(200, { gid: "g", outcome: "committed", state: "committed" });
const lost: RequestListener = (incoming) => incoming.socket.destroy();

/** Answers each request in the next way; the last way stays. */
function inTurn(...ways: RequestListener[]) {
  return serve((...args) => (ways.length > 1 ? ways.shift() : ways[0])!(...args));
}

test("no connection is a certain failure", async () => {
  const gone = await serve(committed);
  await gone.close();
  await assert.rejects(new Handfast(gone.url, { timeoutMs: 0 }).run(request), UnreachableError);
});

test("an unknown outcome is no HandfastError, and says where to ask", async () => {
  await using server = await serve(lost);
  const error = await new Handfast(server.url, { timeoutMs: 0 }).run(request).catch((e) => e);
  assert.ok(error instanceof UnknownError && !(error instanceof HandfastError));
  assert.equal(error.askAt, `${server.url}/v1/transactions/g`);
});

test("the last attempt has time for a response", async () => {
  await using server = await inTurn(problem(503, "busy"), () => undefined);
  const asked = new Handfast(server.url, { timeoutMs: 1000 }).get("g");
  await assert.rejects(asked, /no response within 1000 ms/);
});

test("a request that must not be repeated is repeated only after a refusal", async () => {
  await using server = await inTurn(problem(503, "busy"), lost, committed);
  const { transport } = new Handfast(server.url);
  await assert.rejects(transport.request("POST", "/x", { once: true }), UnknownError);
});

test("a direct request ends as one through `fetch` does", async () => {
  const gone = await serve(committed);
  await gone.close();
  const long: RequestListener = (_, response) => response.end(Buffer.alloc(9 << 20));
  const echo: RequestListener = ({ headers, url }, response) =>
    response.setHeader("retry-after", "7").end(JSON.stringify([headers.authorization, url, "é"]));
  const ended = async (url: string, direct: boolean, signal?: AbortSignal) => {
    const { transport } = new Handfast(url, { token: "t", timeoutMs: 0 });
    const options = { body: {}, query: { a: "b c" }, ownMs: 60_000, direct, signal };
    const { answer, why, mayHaveArrived } = await transport.call("POST", "/x", options);
    return [answer?.json, answer?.headers.get("retry-after"), why, mayHaveArrived];
  };
  assert.deepEqual(await ended(gone.url, true), await ended(gone.url, false));
  for (const way of [echo, problem(409, "no"), long, lost]) {
    await using server = await serve(way);
    assert.deepEqual(await ended(server.url, true), await ended(server.url, false));
  }
  const stop = new AbortController();
  await using silent = await serve(() => stop.abort(new Error("enough")));
  await assert.rejects(ended(silent.url, true, stop.signal), /enough/);
});

test("token and trace are sent, and a call's own trace wins", async () => {
  const seen: unknown[] = [];
  await using server = await serve((incoming, response) => {
    const { authorization, traceparent, tracestate } = incoming.headers;
    seen.push([authorization, traceparent, tracestate]);
    committed(incoming, response);
  });
  const trace = () => ({ traceparent: "current", tracestate: "a=b" });
  const hf = new Handfast(server.url, { token: "secret\n", trace });
  await hf.run(request);
  await hf.run(request, { traceparent: "own" });
  assert.deepEqual(seen, [
    ["Bearer secret", "current", "a=b"],
    ["Bearer secret", "own", undefined],
  ]);
});

test("bad settings are refused without showing secrets", async () => {
  const quiet = (error: Error) => error instanceof TypeError && !error.message.includes("hush");
  for (const urls of ["http://me:hush@127.0.0.1:1", "127.0.0.1:1", "", []]) {
    assert.throws(() => new Handfast(urls), quiet);
  }
  assert.throws(() => new Handfast("http://127.0.0.1:1", { token: "hush\nhush" }), quiet);
  await using server = await serve(committed);
  await assert.rejects(new Handfast(server.url).get(".."), TypeError);
});

test("a block in the place of the gid is refused before any request", async (t) => {
  const fetch = t.mock.fn(() => Promise.resolve(new Response(null, { status: 400 })));
  const hf = new Handfast("http://127.0.0.1:1", { fetch });
  await assert.rejects(hf.transaction((() => 1) as never, undefined as never), /second argument/);
  assert.equal(fetch.mock.callCount(), 0);
});
