// The options `startWithoutNode` and `failFast`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";

import { Handfast, type Pool, UnknownError, UnreachableError, saga } from "../src/index.js";
import { startNode } from "../src/testing.js";
import { steps } from "../src/web.js";
import { until } from "./support/http.js";
import { collectWarnings } from "./support/warnings.js";

const order = () => saga("order", { version: 1 }).external("a", { do: () => "done" });

async function stoppedNode(t: TestContext) {
  const node = await startNode();
  t.after(() => node.stop());
  const branches = [{ name: "other", kind: "wait" as const, delay: "1s" }];
  await node.client.defineSaga({ name: "taken", version: 1, branches });
  await node.kill();
  return node;
}

test("workers, served sagas and consumers start without the node", async (t) => {
  const warnings = collectWarnings(t, "HANDFAST_NODE_DOWN");
  const node = await stoppedNode(t);
  const hf = new Handfast(node.url, { failFast: true });
  const step = steps({ pool: {} as Pool, secret: false });
  step.mount(step.saga("served", { version: 1, resource: "shop" }).wait("a", { delay: "1s" }));
  await assert.rejects(
    step.register(new Handfast(node.url, { timeoutMs: 0, startWithoutNode: false })),
    UnreachableError,
  );

  assert.deepEqual(await step.register(hf), { newer: [] });
  await using worker = await hf.worker(order()).start();
  assert.ok(worker.isHealthy());
  await hf.events.group("billing").create({ from: "start" });
  const handled = new AbortController();
  const working = hf.events.group("billing").work(() => handled.abort(), handled);

  await node.restart();
  await node.client.events.append([{ stream: "a", type: "Paid" }]);
  await working;
  const isStored = async (name: string) =>
    (await node.client.transport.call("GET", `/v1/sagas/${name}`)).answer?.status === 200;
  await until(async () => (await isStored("served")) && isStored("order"));
  assert.equal((await node.client.saga(order(), { input: {} })).output("a"), "done");
  assert.deepEqual(
    warnings.map((warning) => warning.split(" waits")[0]),
    ["the registration of served@1", "the creation of the group billing"],
  );
});

test("a definition that is refused later ends the worker or the process", async (t) => {
  collectWarnings(t, "HANDFAST_WORKER");
  const printed = t.mock.method(console, "error", () => undefined);
  const node = await stoppedNode(t);
  const hf = new Handfast(node.url, { startWithoutNode: true });
  const taken = saga("taken", { version: 1 }).external("a", { do: () => null });
  const worker = await hf.worker(taken).start();
  const ended = assert.rejects(worker.ended, { code: "saga_version_taken" });
  const program = `
    import { Handfast } from "handfast";
    import { steps } from "handfast/web";
    const step = steps({ pool: {}, secret: false });
    step.mount(step.saga("taken", { version: 1, resource: "r" }).wait("a", { delay: "1s" }));
    await step.register(new Handfast("${node.url}", { startWithoutNode: true }));
    console.log("serving");
    process.stdin.resume();`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program]);
  t.after(() => child.kill());
  const [errors, exited] = [text(child.stderr), once(child, "exit")];
  await once(child.stdout, "data");

  await node.restart();
  await ended;
  assert.equal(printed.mock.callCount(), 1);
  assert.deepEqual(await exited, [1, null]);
  assert.match(await errors, /the registration of taken@1 has failed/);
  // With the node there, the start itself reports it.
  await assert.rejects(hf.worker(taken).start(), { code: "saga_version_taken" });
});

/** A client whose next attempts fail with the codes in `faults`, on a clock that the test moves. */
function clientWithFaults(t: TestContext, urls: string[], respond: typeof fetch) {
  const state = { nowMs: 0, attempts: 0, faults: [] as string[] };
  t.mock.method(performance, "now", () => state.nowMs);
  const faulty: typeof fetch = (...args) => {
    state.attempts += 1;
    const code = state.faults.shift();
    return code ? Promise.reject(new TypeError("failed", { cause: { code } })) : respond(...args);
  };
  return { state, hf: new Handfast(urls, { failFast: true, fetch: faulty }) };
}

const refusals = (count: number) => Array<string>(count).fill("ECONNREFUSED");
const respondEmpty = () => Promise.resolve(Response.json({}));

test("while the node is down, one call a second tries to connect", async (t) => {
  const urls = ["http://127.0.0.1:1", "http://127.0.0.1:2"];
  const { hf, state } = clientWithFaults(t, urls, respondEmpty);
  state.faults = refusals(1);
  await hf.get("a");
  state.attempts = 0;

  state.faults = refusals(4);
  await assert.rejects(hf.signal("a", "paid"), UnreachableError);
  await assert.rejects(hf.saga("a"), UnreachableError);
  await assert.rejects(hf.lock("a"), UnreachableError);
  await assert.rejects(hf.transaction("a", assert.fail as never), UnreachableError);
  assert.equal(state.attempts, 2);

  state.nowMs += 1000;
  await assert.rejects(hf.get("a"), UnreachableError);
  await assert.rejects(hf.get("a"), UnreachableError);
  assert.equal(state.attempts, 4);

  state.nowMs += 1000;
  await hf.get("a");
  await hf.get("a");
});

test("a call that may have arrived keeps its retries, and is never called unsent", async (t) => {
  const { hf, state } = clientWithFaults(t, ["http://127.0.0.1:1"], respondEmpty);
  state.faults = ["ECONNRESET", ...refusals(2)];
  await hf.signal("a", "paid");
  state.faults = ["ECONNRESET"];
  await assert.rejects(hf.deleteSaga("a"), UnknownError);
});

test("a block's commit keeps its retries", async (t) => {
  await using node = await startNode();
  const { hf, state } = clientWithFaults(t, [node.url], fetch);
  const { outcome } = await hf.transaction("a", async () => {
    state.faults = refusals(3);
    await assert.rejects(hf.get("a"), UnreachableError);
  });
  assert.equal(outcome, "committed");
});
