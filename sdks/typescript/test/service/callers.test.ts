// Idempotency keys of authenticated users, and exempt routes.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import express from "express";

import * as forExpress from "../../src/express.js";
import type { KeyOptions } from "../../src/index.js";
import { type TestNode, startNode } from "../../src/testing.js";
import * as web from "../../src/web.js";
import { serve } from "../support/http.js";
import { gate, listener } from "./support.js";

type Options = Omit<KeyOptions, "user"> & { userOf(header: string | undefined): never };

let node: TestNode;
before(async () => void (node = await startNode()));
after(() => node.stop());

const FRAMEWORKS = {
  Express({ userOf, ...options }: Options, work: () => Promise<number>) {
    const user = (request: express.Request) => userOf(request.get("x-user"));
    const keyed = forExpress.idempotency(node.client, { ...options, user });
    const app = express().set("env", "test").use(keyed, express.json());
    return serve(app.use(async (_, response) => void response.json(await work())));
  },
  web({ userOf, ...options }: Options, work: () => Promise<number>) {
    const user = (request: Request) => userOf(request.headers.get("x-user") ?? undefined);
    const respond = async () => Response.json(await work());
    return serve(listener(web.idempotency(node.client, { ...options, user }, respond)));
  },
};

function post(url: string, headers: Record<string, string>): Promise<Response> {
  const all = { "idempotency-key": "k", "content-type": "application/json", ...headers };
  return fetch(url, { method: "POST", headers: all, body: "{}" });
}

test("wrong options are refused", () => {
  const make = (options: object) => () =>
    forExpress.idempotency(node.client, { service: "s", caller: ["nobody"], ...options });
  assert.throws(make({ user: "x-user" }), /`user` must be a function/);
  assert.throws(make({ exempt: "POST /login" }), /`exempt` must be a list/);
  assert.throws(make({ exempt: [""] }), /`exempt` must be a list/);
  assert.throws(make({ exempt: ["POST login"] }), /does not begin with/);
  assert.throws(make({ caller: "x-api-key" }), /must be a list of headers/);
  assert.throws(make({ caller: ["nobody", "x-api-key"] }), /beside a header/);
  assert.throws(make({ rules: [{ callerRequired: true }] }), /a caller is required/);
});

test("the middleware does not start until each request has a declared caller", () => {
  const make = (options: object) => () =>
    web.idempotency(node.client, { service: "s", ...options }, () => new Response());
  const pay = { route: "POST /pay", caller: ["x-api-key"] };
  for (const options of [{}, { rules: [pay] }, { rules: [pay, { keyRequired: true }] }]) {
    assert.throws(make(options), /`user`.*`caller: \["x-api-key"\]`.*`caller: \["nobody"\]`/);
  }
  make({ rules: [pay, { caller: ["nobody"] }] })();
  make({ rules: [pay], caller: ["nobody"] })();
  make({ user: () => "ann" })();
});

test("named headers tell callers apart, and a former caller's key does not run again", async () => {
  let runs = 0;
  const sender = (caller: string[]) => {
    const options = { service: "former", caller };
    const handler = web.idempotency(node.client, options, () => Response.json(++runs));
    return async (key: string, headers: Record<string, string>) => {
      const init = { method: "POST", headers: { "idempotency-key": key, ...headers } };
      const response = await handler(new Request("http://127.0.0.1/pay", init));
      return response.ok ? response.json() : ((await response.json()) as { code: string }).code;
    };
  };
  const [earlier, send] = [sender(["authorization", "cookie"]), sender(["x-api-key"])];
  const ann = { "x-api-key": "ann", authorization: "a", cookie: "b=c" };
  assert.deepEqual([await earlier("stored", ann), await send("stored", ann)], [1, 1]);
  assert.equal(await earlier("anonymous", { "x-api-key": "ann" }), 2);
  assert.equal(await send("anonymous", { "x-api-key": "bob" }), "key_unknown");
  assert.equal(await send("new", ann), 3);
  assert.equal(await send("new", { ...ann, authorization: "renewed", cookie: "d=e" }), 3);
  assert.equal(await send("new", { "x-api-key": "bob" }), 4);
});

for (const [name, start] of Object.entries(FRAMEWORKS)) {
  describe(name, () => {
    const userOf = (header: string | undefined) =>
      Promise.resolve(header === "object" ? {} : header) as never;

    test("the user's id alone tells callers apart, and exempt routes pass", async () => {
      let runs = 0;
      const rules = [{ keyRequired: true }];
      const options = { service: `users-${name}`, userOf, rules, exempt: ["POST /login"] };
      await using server = await start(options, () => Promise.resolve(++runs));
      const run = async (headers: Record<string, string>, path = "/pay") =>
        (await post(server.url + path, headers)).json();
      assert.equal(await run({ "x-user": "ann", authorization: "old" }), 1);
      assert.equal(await run({ "x-user": "ann", authorization: "new", cookie: "a=b" }), 1);
      assert.equal(await run({ "x-user": "bob", authorization: "old" }), 2);
      assert.equal(await run({ authorization: "ann" }), 3);
      assert.equal(await run({ authorization: "ann", "x-user": "" }), 3);
      assert.equal(await run({ authorization: "ann", cookie: "a=b" }), 3);
      assert.equal(await run({ authorization: "new" }), 4);
      assert.equal((await post(`${server.url}/pay`, { "x-user": "object" })).status, 500);

      assert.deepEqual([await run({}, "/login"), await run({}, "/login")], [5, 6]);
      const withoutKey = async (path: string) =>
        (await fetch(server.url + path, { method: "POST" })).status;
      assert.deepEqual([await withoutKey("/login?a"), await withoutKey("/pay")], [200, 400]);
    });

    test("one warning if a request succeeds whose user was not found", async (t) => {
      const { mock } = t.mock.method(process, "emitWarning", () => undefined);
      const options = { service: `warns-${name}`, userOf };
      await using failing = await start(options, () => Promise.reject(new Error("refused")));
      await using server = await start(options, () => Promise.resolve(1));
      t.mock.method(console, "error", () => undefined);
      await post(failing.url, { authorization: "wrong" });
      await post(server.url, {});
      await post(server.url, { authorization: "old", "x-user": "ann" });
      assert.equal(mock.callCount(), 0);
      await post(server.url, { authorization: "old" });
      await post(server.url, { authorization: "new" });
      assert.equal(mock.callCount(), 1);
      assert.match(String(mock.calls[0]?.arguments[0]), /`user` must authenticate/);
    });

    test("only the same user finds a running request", async () => {
      const [began, ended] = [gate(), gate()];
      const rules = [{ ifRunning: "accept", waitMs: 0 }] as const;
      const work = () => (began.open(), ended.opened.then(() => 1));
      await using server = await start({ service: `polls-${name}`, userOf, rules }, work);
      const first = post(`${server.url}/pay`, { "x-user": "ann", authorization: "old" });
      await began.opened;
      const poll = async (user: string) => {
        const headers = { "x-user": user, authorization: "new" };
        return (await fetch(`${server.url}/.handfast/keys/k/POST/pay`, { headers })).status;
      };
      const statuses = [await poll("ann"), await poll("bob")];
      ended.open();
      assert.deepEqual([...statuses, (await first).status], [202, 404, 200]);
    });
  });
}
