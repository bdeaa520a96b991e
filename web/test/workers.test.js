import assert from "node:assert/strict";
import { MARKUP, suite } from "./support/harness.js";

const it = suite(async () => {}, {
  settings: { "resources.workers.url": "worker:", "resources.workers.lease_ms": 600_000 },
});

const step = (name, saga) => ({
  name,
  resource: "workers",
  kind: "step",
  do: `RUN /${saga}/${name}`,
  retry: { attempts: 2, first_ms: 1 },
});

const begin = (stage, gid, branch) =>
  stage.api("POST /v1/transactions", { gid, wait: "none", branches: [branch] });

it("workers, waiting calls and an exception are shown", async (tab) => {
  const { page, stage, open, sees, axe } = tab;
  const poll = (more) =>
    stage.api("POST /v1/workers/workers:poll", { worker: "w-1", sagas: ["a@1"], ...more });
  await begin(stage, "failing", step("pay", "a/1"));
  await begin(stage, "unserved", step("send", "b/2"));
  const exception = { type: "KeyError", message: "card", stack: `at one\n  at ${MARKUP}` };
  for (let failures = 0; failures < 2;) {
    const { calls } = await poll({ capacity: 4, take: 1, wait_ms: 1000 });
    await poll({ results: calls.map(({ lease }) => ({ lease, outcome: "failed", exception })) });
    failures += calls.length;
  }
  await open("/transactions/failing");
  await sees("its last answer: KeyError: card");
  await sees("2 attempts");
  assert.equal(await page.getByLabel("Summary").locator("pre").innerText(), exception.stack);
  await open("/transactions/unserved");
  await sees("a worker that has b@2");
  await open("/workers");
  await page.getByRole("row", { name: /^w-1/ }).getByText("Taking calls").waitFor();
  await axe();
  await open("/");
  await page.getByRole("row", { name: /^b@2/ }).getByText("None").waitFor();
});

it("a paused step is shown with its exception", async ({ stage, open, sees }) => {
  const poll = (more) =>
    stage.api("POST /v1/workers/workers:poll", { worker: "w-2", sagas: ["c@1"], ...more });
  const branches = [{ ...step("pay", "c/1"), retry: { attempts: 1 } }];
  const defaults = { on_exhausted: "pause" };
  await stage.api("PUT /v1/sagas/c", { name: "c", version: 1, defaults, branches });
  await stage.api("POST /v1/sagas/c:run", { gid: "buggy", wait: "none" });
  let calls = [];
  while (calls.length === 0) ({ calls } = await poll({ capacity: 1, take: 1, wait_ms: 1000 }));
  const exception = { type: "KeyError", message: "card", stack: "" };
  await poll({ results: [{ lease: calls[0].lease, outcome: "failed", exception }] });
  await open("/transactions/buggy");
  await sees("is paused at");
  await sees("KeyError: card");
  await sees("waits for an operator's retry");
});
