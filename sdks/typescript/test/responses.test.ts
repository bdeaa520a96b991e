import assert from "node:assert/strict";
import { test } from "node:test";

import { AbortedError, type Branch, Handfast, template } from "../src/index.js";
import { stepMs } from "../src/request.js";
import { startNode } from "../src/testing.js";
import { serve, until } from "./support/http.js";

const ANSWERS: Record<string, [number, object]> = {
  "/labels": [202, { id: 7 }],
  "/jobs/a%2Fb/7": [200, { state: "ready" }],
  "/charges": [402, {}],
  "/labels/7": [404, {}],
};

test("a polled job is undone after a declined card", async (t) => {
  const paths: string[] = [];
  const service = await serve(({ url = "" }, response) => {
    const [status, body] = ANSWERS[url] ?? [400, {}];
    paths.push(url);
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
  });
  t.after(() => service.close());
  const node = await startNode({ resources: { shop: `service+${service.url}` } });
  t.after(() => node.stop());
  const hf = new Handfast(node.url, { literalStrings: true });
  const ends = (gid: string, state: string) =>
    until(async () => (await hf.get(gid)).state === state);

  const minutes = template("{{input.minutes}}m");
  const call = template`GET /jobs/${"a/b"}/{{label.id}}`;
  const label: Branch = {
    name: "label",
    resource: "shop",
    kind: "step",
    do: "POST /labels",
    poll: { call, every: "100ms", within: minutes, responses: { done: ["body.state == 'ready'"] } },
    undo: { call: template("DELETE /labels/{{label.id}}"), responses: { done: [404] } },
    without_output: "continue",
  };
  await hf.defineSaga({
    name: "order",
    version: 1,
    deadline: minutes,
    defaults: { retry: { call: "30s" }, responses: { refused: [402] } },
    branches: [label, { name: "card", resource: "shop", kind: "step", do: "POST /charges" }],
  });
  await assert.rejects(hf.saga("order", { gid: "order-1", input: { minutes: 5 } }), AbortedError);
  await ends("order-1", "aborted");
  assert.deepEqual(paths, Object.keys(ANSWERS));

  const card = { do: "POST /charges", responses: { refused: ["4xx"] }, retry: { within: "2m" } };
  await assert.rejects(
    hf.transaction("order-2", (tx) => tx.step("card", "shop", card)),
    AbortedError,
  );
  const mail = { do: "POST /labels", responses: { done: [202] }, delay: "1ms" };
  await hf.transaction("order-3", (tx) => tx.deliver("mail", "shop", mail));
  await ends("order-3", "committed");
});

test("the client waits as long as a step may take", () => {
  const step = { name: "a", kind: "step", retry: { within: "1m 30s" } } as const;
  assert.equal(stepMs({ ...step, reply_within: "2hours" }), 90_000 + 7_200_000);
  assert.equal(stepMs({ ...step, poll: { responses: {}, within: "500ms" } }), 90_500);
  assert.equal(stepMs({ ...step, poll: { responses: {}, within: "{{input.n}}m" } }), 3_690_000);
});
