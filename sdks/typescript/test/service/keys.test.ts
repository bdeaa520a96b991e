import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import type { RequestListener } from "node:http";
import { Readable } from "node:stream";
import { after, before, describe, test } from "node:test";
import express from "express";

import * as forExpress from "../../src/express.js";
import { Handfast, type KeyOptions, type KeyRule, type KeyRun } from "../../src/index.js";
import { startNode, type TestNode } from "../../src/testing.js";
import * as forWeb from "../../src/web.js";
import { serve, until } from "../support/http.js";
import { gate, handfast, listener } from "./support.js";

type Reply = {
  status?: number;
  headers?: Record<string, string>;
  body?: string | Buffer | AsyncIterable<Buffer>;
};
type Work = (body: unknown, run: KeyRun | undefined, method: string) => Reply | Promise<Reply>;

const FRAMEWORKS = {
  Express(hf: Handfast, options: KeyOptions, work: Work): RequestListener {
    const app = express().set("env", "test");
    return app.use(
      forExpress.idempotency(hf, options),
      express.json({ limit: "2mb" }),
      async (request, response) => {
        const {
          status = 201,
          headers,
          body,
        } = await work(request.body, forExpress.runOf(request), request.method);
        if (typeof body !== "object" || Buffer.isBuffer(body))
          response
            .status(status)
            .set(headers ?? {})
            .send(body);
        else Readable.from(body).pipe(response.writeHead(status, headers));
      },
    );
  },
  web: (hf: Handfast, options: KeyOptions, work: Work): RequestListener =>
    listener(
      forWeb.idempotency(hf, options, async (request) => {
        const json = await request.json().catch(() => undefined);
        const {
          status = 201,
          headers,
          body,
        } = await work(json, forWeb.runOf(request), request.method);
        return new Response(body, { status, headers });
      }),
    ),
};

let node: TestNode;
before(async () => (node = await startNode()));
after(() => node.stop());

const codeOf = async (response: Response) =>
  `${response.status} ${((await response.json()) as { code: string }).code}`;

for (const [framework, application] of Object.entries(FRAMEWORKS)) {
  /** A service that counts its runs. */
  const start = async (
    rule: KeyRule,
    work: Work = () => ({ body: randomUUID() }),
    hf = node.client,
  ) => {
    const [options, count] = [
      {
        service: randomUUID(),
        caller: ["authorization", "cookie"],
        rules: [rule],
        onError: () => undefined,
      },
      { runs: 0 },
    ];
    const server = await serve(
      application(hf, options, (body, run, method) => {
        if (method === "GET") return { status: 200, body: `${count.runs}` };
        count.runs += 1;
        return work(body, run, method);
      }),
    );
    const post = (body: string | FormData = "{}", more = {}, signal?: AbortSignal) => {
      const type = typeof body === "string" ? { "content-type": "application/json" } : undefined;
      const headers = { "idempotency-key": "k", ...type, ...more };
      return fetch(`${server.url}/pay`, { method: "POST", body, headers, signal });
    };
    return Object.assign(count, server, { post, [Symbol.asyncDispose]: server.close });
  };

  describe(`idempotency keys for ${framework}`, () => {
    test("pass `handfast check service --key`", async () => {
      await using service = await start({ keyRequired: true });
      const flags = ["--key", "POST /pay", "--body", '{"amount":5}', "--state", "GET /runs"];
      const { code, text } = await handfast(["check", "service", service.url, ...flags]);
      assert.equal(code, 0, text);
    });

    test("the handler gets the body, and a replay has no credentials", async () => {
      const [text, bytes] = ["x".repeat(500_000), Buffer.of(255, 0)];
      await using service = await start({}, (body) => {
        assert.deepEqual(body, { a: 1, text });
        return { body: bytes, headers: { "set-cookie": "s=1", "x-order": "7" } };
      });
      assert.equal(
        (await service.post(`{"a":1,"text":"${text}"}`)).headers.get("set-cookie"),
        "s=1",
      );
      const again = await service.post(`{"text":"${text}", "a":1.0}`);
      const headers = ["set-cookie", "x-order", "idempotency-replayed"].map((name) =>
        again.headers.get(name),
      );
      assert.deepEqual([again.status, ...headers], [201, null, "7", "true"]);
      assert.deepEqual(Buffer.from(await again.arrayBuffer()), bytes);
      assert.equal(await codeOf(await service.post('{"a":2}')), "422 key_reused");
      assert.equal(service.runs, 1);
    });

    test("callers, fields, forms and limits follow the rule", async () => {
      await using service = await start({
        caller: ["cookie:s"],
        fields: ["/id"],
        requestBytesMax: 500,
      });
      await service.post('{"id":1,"at":1}', { cookie: "s=a; t=1" });
      assert.equal((await service.post('{"id":1,"at":2}', { cookie: "t=2; s=a" })).status, 201);
      assert.equal(service.runs, 1);
      const form = new FormData();
      form.set("file", new Blob(["a\nb"]));
      await service.post(form, { cookie: "s=b" });
      assert.equal((await service.post(form, { cookie: "s=b" })).status, 201);
      assert.equal(await codeOf(await service.post(" ".repeat(501))), "413 body_too_long");
      assert.equal(service.runs, 2);
    });

    test("a joined response is repeated only for its own call", async () => {
      await using service = await start({});
      const call = (ticket: string) => service.post("{}", { "handfast-join": ticket });
      assert.equal((await call("t/5ec2e7/call1")).status, 201);
      assert.equal((await call("t/5ec2e7/call1")).status, 201);
      assert.equal(await codeOf(await call("t:try2/7e2ce5/call1")), "422 key_reused");
      assert.equal(await codeOf(await service.post("{}")), "422 key_reused");
      assert.equal(service.runs, 1);
    });

    test("a 429 may be retried, and a 500 is stored", async () => {
      const statuses = [429, 500, 204];
      await using service = await start({}, () => ({ status: statuses.shift() }));
      for (const status of [429, 500, 500]) assert.equal((await service.post("")).status, status);
      for (const replayed of [null, "true"]) {
        const { status, headers } = await service.post("", { "idempotency-key": "l" });
        assert.deepEqual([status, headers.get("idempotency-replayed")], [204, replayed]);
      }
    });

    test("a handler that throws does not run again", async () => {
      await using service = await start({}, () => Promise.reject(new Error("broken")));
      assert.deepEqual([(await service.post()).status, (await service.post()).status], [500, 500]);
      assert.equal(service.runs, 1);
    });

    test("the work goes on without its caller, and can be polled", async () => {
      const [caller, end] = [new AbortController(), gate()];
      await using service = await start({ waitMs: 0, ifRunning: "accept" }, async () => {
        caller.abort();
        await end.opened;
        return { body: "paid" };
      });
      await assert.rejects(service.post("{}", {}, caller.signal));
      const poll = service.url + (await service.post()).headers.get("location");
      assert.equal((await fetch(poll)).status, 202);
      end.open();
      await until(async () => (await (await fetch(poll)).text()) === "paid");
      assert.equal(service.runs, 1);
    });

    for (const [size, status] of [
      [900_000, 201],
      [3_000_000, 410],
    ] as const) {
      test(`a response of ${size} bytes is streamed, and then gets ${status}`, async () => {
        const [bytes, seen] = [randomBytes(size), gate()];
        async function* body() {
          for (let at = 0; at < size; at += 100_000) {
            yield bytes.subarray(at, at + 100_000);
            await seen.opened;
          }
        }
        await using service = await start({ waitMs: 0 }, () => ({ body: body() }));
        const first = await service.post();
        seen.open();
        assert.ok(bytes.equals(Buffer.from(await first.arrayBuffer())));
        const again = await service.post();
        assert.equal(again.status, status);
        assert.equal(bytes.equals(Buffer.from(await again.arrayBuffer())), status === 201);
      });
    }

    test("a second run resumes after the recorded step, with the same keys", async () => {
      const keys: string[] = [];
      await using service = await start({ retry: [503] }, async (_, run) => {
        const charge = await run!.step("charge", (key) => keys.push(key));
        keys.push(run!.key("charge"));
        return { status: run!.attempt === 1 ? 503 : 201, body: `${charge}` };
      });
      await service.post();
      assert.equal(await (await service.post()).text(), "1");
      assert.deepEqual(keys, Array(3).fill(keys[0]));
    });

    test("a step with a long number runs once, and each run gets all digits", async () => {
      const values = [{ wei: 2n ** 70n + 1n }, { "handfast.json": "1" }];
      const [worked, results]: [unknown[], unknown[]] = [[], []];
      await using service = await start({ retry: [503] }, async (_, run) => {
        for (const [at, value] of values.entries()) {
          results.push(
            await run!.step(`step${at}`, () => (worked.push(value), value)).catch(String),
          );
        }
        return { status: 503, body: "" };
      });
      await service.post();
      await service.post();
      assert.deepEqual([worked, results], [values, [...values, ...values]]);
    });

    test("a step warns of a Map or Set in its result, and is recorded", async (t) => {
      const { mock } = t.mock.method(process, "emitWarning", () => undefined);
      await using service = await start({ retry: [503] }, async (_, run) => {
        await run!.step("look", () => ({ ids: [1], none: new Map() }));
        const result = await run!.step("book", () => ({ seats: new Set([1]), by: run!.attempt }));
        return { status: run!.attempt === 1 ? 503 : 201, body: JSON.stringify(result) };
      });
      await service.post();
      assert.deepEqual(await (await service.post()).json(), { seats: {}, by: 1 });
      assert.equal(mock.callCount(), 1);
      assert.match(String(mock.calls[0]?.arguments[0]), /`book.seats` is a Map or Set/);
    });

    test("without the node nothing runs, and a response is stored later", async () => {
      const work = async () => (await node.kill(), { body: "paid" });
      await using service = await start({}, work, new Handfast(node.url, { timeoutMs: 0 }));
      const first = await service.post();
      assert.deepEqual(
        [await first.text(), first.headers.get("idempotency-stored")],
        ["paid", "false"],
      );
      assert.equal(
        await codeOf(await service.post("{}", { "idempotency-key": "l" })),
        "503 keys_away",
      );
      await node.restart();
      await until(async () => (await (await service.post()).text()) === "paid");
      assert.equal(service.runs, 1);
    });

    test("a begin whose response is lost frees its key", async () => {
      let loses = true;
      const lossy: typeof fetch = async (url, init) => {
        const response = await fetch(url, init);
        if (!loses) return response;
        loses = false;
        throw new Error("lost");
      };
      await using service = await start(
        {},
        undefined,
        new Handfast(node.url, { timeoutMs: 0, fetch: lossy }),
      );
      assert.equal(await codeOf(await service.post()), "503 keys_away");
      assert.equal((await service.post()).status, 201);
      assert.equal(service.runs, 1);
    });
  });
}
