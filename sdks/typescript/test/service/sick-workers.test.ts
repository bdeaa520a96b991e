// Pauses, and workers whose functions hang or whose connections end, against the real node.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import pg from "pg";
import { z } from "zod";

import { Handfast, PausedError, Refusal, UnknownError, saga, type wire } from "../../src/index.js";
import { type TestNode, startNode } from "../../src/testing.js";
import { steps } from "../../src/web.js";
import { serve, until } from "../support/http.js";
import { collectWarnings } from "../support/warnings.js";
import { DATABASES, gate, number } from "./support.js";

const V1 = { version: 1 };
const SHORT = { version: 1, workers: "short" };
const QUIET = { onError: () => undefined };
const ONCE = { attempts: 1 };
const WORK = { do: () => 1 };

let node: TestNode;
let hf: Handfast;

before(async () => {
  const settings = { "resources.short.lease_ms": 1000 };
  node = await startNode({ resources: { short: "worker:" }, settings });
  hf = node.client;
});
after(() => node.stop());

test("pauses join the user's defaults, and `concurrency` is not in the definition", () => {
  const plain = saga("s", V1).external("a", WORK).definition();
  assert.equal("defaults" in plain, false);
  const full = saga("s", {
    version: 1,
    defaults: { retry: ONCE },
    onExhausted: "pause",
    releaseLocks: "before_deliveries",
  }).external("a", { ...WORK, onExhausted: "abort", concurrency: 2 });
  const defaults = {
    retry: ONCE,
    on_exhausted: "pause",
    release_locks: "before_deliveries",
    steps: { a: { on_exhausted: "abort" } },
  };
  assert.deepEqual(full.definition(), { ...plain, defaults });
});

test("an option is refused where it cannot work", () => {
  const routed = steps({ pool: new pg.Pool(), secret: false }).saga("s", { ...V1, resource: "r" });
  assert.throws(() => routed.external("a", { ...WORK, concurrency: 1 }), /cannot limit a route/);
  assert.throws(() => saga("s", V1).external("a", { ...WORK, concurrency: 0 }), /1 to 4096/);
  const pausing = { ...WORK, onExhausted: "pause" };
  assert.throws(() => saga("s", V1).afterCommit("a", pausing), /only for steps/);
  assert.throws(() => hf.worker(saga("s", V1), { healthAddress: "8081" }), /HOST:PORT/);
});

test("each wait tells of a pause, and a retry resumes the run", async () => {
  let isFixed = false;
  const buggy = saga("buggy", { ...V1, onExhausted: "pause" }).external("a", {
    retry: ONCE,
    do: () => assert.ok(isFixed, "the bug"),
  });
  await node.worker(buggy, QUIET);
  const paused = { name: "PausedError", gid: "buggy", step: "a", exception: /the bug/ };
  await assert.rejects(hf.saga(buggy, { gid: "buggy", input: {} }), paused);
  await assert.rejects(hf.saga(buggy, { gid: "buggy", input: {} }), paused);
  const run = await hf.startSaga(buggy, { gid: "buggy", input: {} });
  await assert.rejects(run.result(), paused);
  const seen = await hf.wait("buggy", { timeoutMs: Infinity });
  assert.ok(seen instanceof PausedError && seen instanceof UnknownError);
  isFixed = true;
  await hf.transport.request("POST", "/v1/transactions/buggy:retry", { body: {} });
  await run.result();
});

test("a type that a deployment has broken cancels no run that pauses", async () => {
  const rejected = new Set<string>();
  const input = z.object({ name: z.string().refine((name) => !rejected.has(name), "a new rule") });
  const last = { ...WORK, retry: ONCE, compensation: "easy" } as const;
  const broken = saga("broken", { ...V1, input })
    .external("first", { ...last, do: ({ input }) => rejected.add(input.name).size })
    .external("pauses", { ...last, if: "input.name == 'pauses'" })
    .external("aborts", { ...last, onExhausted: "abort" });
  await node.worker(broken, QUIET);
  const run = (name: string) => hf.saga("broken", { gid: `broken-${name}`, input: { name } });
  await assert.rejects(run("pauses"), { step: "pauses", exception: /a new rule/ });
  await assert.rejects(run("aborts"), /bad_input/);
  rejected.add("first");
  await assert.rejects(run("first"), { step: "first", exception: /a new rule/ });

  rejected.clear();
  await hf.transport.request("POST", "/v1/transactions/broken-pauses:retry", { body: {} });
  await run("pauses");
});

test("the SDK's waits end with their step, and its clean-up reaches the node", async () => {
  const endless = saga("endless", { ...V1, deadline: "1d" }).wait("go", { signal: "go" });
  await hf.defineSaga(endless.definition());
  const other = await hf.startSaga(endless, { input: {} });
  await using held = await hf.lock("held");
  await using silent = await serve(() => undefined);
  const away = new Handfast(silent.url, { timeoutMs: Infinity });
  const began = gate();
  let errors: string[] | undefined;
  const waiting = saga("waiting", V1).external("a", {
    async do() {
      const waits = [
        other.result(),
        hf.lock(held.lock, { waitMs: Infinity }),
        hf.saga(endless, { input: {} }),
        away.signal(other.gid, "go"),
      ];
      began.open();
      const names = await Promise.all(waits.map((wait) => wait.then(String, ({ name }) => name)));
      await other.signal("go");
      await other.result();
      errors = names;
    },
  });
  await node.worker(waiting);
  const run = await hf.startSaga(waiting, { input: {} });
  await began.opened;
  await run.cancel();
  const expected = ["CancelledError", "CancelledError", "UnknownError", "UnknownError"];
  assert.deepEqual(await until(() => errors), expected);
});

test("a worker is unhealthy while overdue functions hold all its places", async (t) => {
  const warnings = collectWarnings(t, "HANDFAST_WORKER");
  const released = gate();
  const hanging = saga("hanging", SHORT).external("a", {
    timeout_ms: 20,
    do: () => released.opened,
  });
  const { url, close } = await serve(() => undefined);
  const options = { concurrency: 1, healthAddress: new URL(url).host };
  await assert.rejects(hf.worker(hanging, options).start(), /`healthAddress` cannot be used/);
  await close();
  const worker = await node.worker(hanging, options);
  const status = async (path: string) => (await fetch(url + path)).status;
  await until(async () => (await status("/readyz")) === 200);
  await hf.startSaga(hanging, { gid: "hanging", input: {} });
  await until(() => warnings.some((one) => /`a` in hanging is overdue.*lease_ms/.test(one)));
  assert.deepEqual(await Promise.all(["/livez", "/readyz", "/"].map(status)), [503, 503, 404]);
  released.open();
  await until(async () => (await status("/livez")) === 200);
  await worker.stop();
  assert.equal(worker.isHealthy(), false);
});

test("a lost lease is logged once, and its refusal asks for the undo again", async (t) => {
  const warnings = collectWarnings(t, "HANDFAST_WORKER");
  const results: wire.WorkerResult[] = [];
  let isCut = false;
  const cut = new Handfast(node.url, {
    async fetch(url, init) {
      if (isCut) throw new Error("the network is down");
      results.push(...(JSON.parse(String(init?.body ?? "{}")).results ?? []));
      return fetch(url, init);
    },
  });
  const late = saga("late", SHORT).external("a", {
    async do({ signal }) {
      isCut = true;
      await once(signal, "abort");
      throw new Refusal("declined");
    },
  });
  await using worker = await cut.worker(late).start();
  const run = await hf.startSaga(late, { gid: "late", input: {} });
  await until(() => isCut);
  await node.worker(saga("late", SHORT).external("a", WORK));
  await run.result();
  isCut = false;
  const result = await until(() => results.find(({ needs_undo }) => needs_undo));
  assert.equal(result.outcome, "failed");
  assert.equal(warnings.filter((one) => /`a` in late has lost.*lease_ms/.test(one)).length, 1);
  assert.ok(worker.isHealthy());
});

for (const { name, needs, open } of DATABASES) {
  test(`a worker replaces its ended connections to ${name}`, needs, async (t) => {
    const warnings = collectWarnings(t, "HANDFAST_WORKER");
    await using own = await open();
    const { pool } = own;
    const isPostgres = pool instanceof pg.Pool;
    if (isPostgres) pool.removeAllListeners("error");
    const kill = isPostgres
      ? "SELECT pg_terminate_backend(pg_backend_pid())"
      : "KILL CONNECTION_ID()";
    await own.rows("CREATE TABLE entry (n int)");
    const booked = saga(name, { ...V1, pool }).transaction("book", {
      retry: { first_ms: 1 },
      async do({ db, attempt }) {
        await db.query("INSERT INTO entry VALUES (1)");
        if (attempt === 1) await db.query(kill);
      },
    });
    await using worker = await node.worker(booked, QUIET);
    await hf.saga(booked, { input: {} });
    if (isPostgres) {
      await own.rows("SET idle_session_timeout = 50");
      await until(() => warnings.some((one) => one.includes("idle database connection")));
    } else {
      const id = await number(own, "SELECT CONNECTION_ID()");
      await using other = await open();
      await other.rows(`KILL ${id}`);
    }
    await hf.saga(booked, { input: {} });
    assert.equal(await number(own, "SELECT count(*) FROM entry"), 2);
    assert.ok(worker.isHealthy());
  });
}

test("SIGTERM stops a worker and the web server beside it", async (t) => {
  const program = fileURLToPath(new URL("../support/worker.js", import.meta.url));
  const ends = ["web-closing", "web-plain"].map(async (name) => {
    const child = spawn("node", [program, node.url, name], { stdio: "ignore" });
    t.after(() => child.kill("SIGKILL"));
    await until(() => hf.transport.request("GET", `/v1/sagas/${name}`).catch(() => undefined));
    child.kill("SIGTERM");
    return (await once(child, "close")).find((codeOrSignal) => codeOrSignal !== null);
  });
  assert.deepEqual(await Promise.all(ends), [0, "SIGTERM"]);
});
