// A request under an idempotency key whose handler meets an error of the node after its effect.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import type { RequestListener } from "node:http";
import { after, before, describe, test } from "node:test";

import express from "express";

import * as forExpress from "../../src/express.js";
import { type KeyOptions, type KeyRule, type KeyRun, ProblemError } from "../../src/index.js";
import { type TestNode, startNode } from "../../src/testing.js";
import * as web from "../../src/web.js";
import { serve } from "../support/http.js";
import { listener } from "./support.js";

type Work = (run: KeyRun | undefined) => number;

let node: TestNode;
before(async () => void (node = await startNode()));
after(() => node.stop());

function expressApp(options: KeyOptions, work: Work): express.Express {
  return express()
    .set("env", "test")
    .use(forExpress.idempotency(node.client, options))
    .use((request, response) => void response.status(work(forExpress.runOf(request))).end());
}

const APPLICATIONS: Record<string, (options: KeyOptions, work: Work) => RequestListener> = {
  "Express, mounted": (options, work) =>
    express().set("env", "test").use(expressApp(options, work)),
  "Express with `errorHandler`": (options, work) =>
    expressApp(options, work).use(forExpress.errorHandler()),
  web: (options, work) =>
    listener(
      web.idempotency(node.client, options, (request) =>
        Response.json({}, { status: work(web.runOf(request)) }),
      ),
    ),
  "web with `errorResponse`": (options, work) =>
    listener(
      web.idempotency(node.client, options, (request) => {
        try {
          return Response.json({}, { status: work(web.runOf(request)) });
        } catch (error) {
          const response = web.errorResponse(error);
          if (!response) throw error;
          return new Response(response.body, response);
        }
      }),
    ),
};

function fail(code: string, status: number): never {
  throw new ProblemError({ type: "about:blank", code, status, title: code, detail: code });
}

for (const [name, application] of Object.entries(APPLICATIONS)) {
  /** Sends a request twice. Only the handler's first run does `first`. */
  const sendTwice = async (rule: KeyRule, first: Work, more: Partial<KeyOptions> = {}) => {
    let runs = 0;
    const options = { service: randomUUID(), caller: ["nobody"], rules: [rule], onError: String };
    const work: Work = (run) => (++runs === 1 ? first(run) : 201);
    await using server = await serve(application({ ...options, ...more }, work));
    const send = () => fetch(server.url, { method: "POST", headers: { "idempotency-key": "k" } });
    const response = await send();
    const [text, retryAfter] = [await response.text(), response.headers.get("retry-after")];
    return { statuses: [response.status, (await send()).status], runs, text, retryAfter };
  };

  describe(name, () => {
    for (const [code, status] of [
      ["lock_held", 409],
      ["busy", 429],
    ] as const) {
      test(`after \`${code}\`, the key is unknown`, async () => {
        const { text, ...seen } = await sendTwice({}, () => fail(code, status));
        assert.deepEqual(seen, { statuses: [500, 500], runs: 1, retryAfter: null });
        assert.match(text, new RegExp(`key_unknown.*${code}.*ifUnknown`));
      });

      test(`after \`${code}\`, it runs again if the application allows that`, async () => {
        const declareHarmless: Work = (run) => ((run!.end = "retry"), fail(code, status));
        for (const seen of [
          await sendTwice({ ifUnknown: "run" }, () => fail(code, status)),
          await sendTwice({ retry: [status] }, () => fail(code, status)),
          await sendTwice({}, declareHarmless),
        ]) {
          assert.deepEqual([seen.statuses, seen.retryAfter], [[status, 201], "1"]);
        }
      });
    }

    test("the node's status for another error does not free the key", async () => {
      for (const seen of [
        await sendTwice({}, () => fail("other_content", 409)),
        await sendTwice({}, () => fail("lock_held", 409), { errorHandler: false }),
      ]) {
        assert.deepEqual([seen.statuses, seen.runs], [[500, 500], 1]);
      }
    });

    test("the application's own 409 frees it", async () => {
      assert.deepEqual((await sendTwice({}, () => 409)).statuses, [409, 201]);
    });
  });
}
