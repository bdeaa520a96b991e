// Sagas whose functions run in workers, against the real node.

import assert from "node:assert/strict";
import { execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type TestContext, after, before, suite, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import pg from "pg";
import { z } from "zod";

import {
  type CancelledError,
  Handfast,
  type Pool,
  Refusal,
  type SagaAttempt,
  barrier,
  saga,
} from "../../src/index.js";
import { type TestNode, failStep, startNode } from "../../src/testing.js";
import { steps } from "../../src/web.js";
import { exceptionOf } from "../../src/workers/exception.js";
import { needsPostgres, newPostgres } from "../support/databases.js";
import { serve, until } from "../support/http.js";
import { gidOf } from "../support/starts.js";
import { collectWarnings } from "../support/warnings.js";
import { DATABASES, gate, listener, number } from "./support.js";

const V1 = { version: 1 };
const QUIET = { onError: () => undefined };
const ONCE = { attempts: 1 };
const SECRET = "0123456789abcdef";
const built = (path: string) => fileURLToPath(new URL(`../../${path}`, import.meta.url));

/** Why the function was cancelled, once it is. */
async function cancelled({ signal }: SagaAttempt): Promise<string> {
  if (!signal.aborted) await once(signal, "abort");
  return (signal.reason as CancelledError).reason;
}

test("a mistake in a saga or a worker names its cure", () => {
  const [hf, work] = [new Handfast("http://127.0.0.1:1"), { do: () => 1 }];
  const step = steps({ pool: new pg.Pool(), secret: false });
  const routed = step.saga("s", { ...V1, resource: "shop" });
  assert.throws(() => routed.external("a", { ...work, timeout: "1s" }), /on a route: run the/);
  for (const timeout of ["soon", "0s", "2d"]) {
    assert.throws(() => saga("s", V1).external("a", { ...work, timeout }), /1 ms to a day/);
  }
  const twice = { ...work, timeout: "1s", retry: { call: "2s" } };
  assert.throws(() => saga("s", V1).external("a", twice), /given twice/);
  assert.throws(() => step.mount(saga("s", V1)), /give it to `hf.worker`/);
  assert.throws(() => hf.worker(routed), /mount it/);
  assert.throws(() => hf.worker(saga("s", V1).transaction("a", work)), /give the saga a `pool`/);
  assert.throws(() => hf.worker([saga("s", V1), saga("s", V1)]), /declared twice/);
  assert.throws(() => hf.worker([saga("s", V1), saga("t", { ...V1, workers: "t" })]), /its own/);
  assert.throws(() => hf.worker(saga("s", V1), { concurrency: 0 }), /from 1 to 4096/);
  // @ts-expect-error Without a pool, a delivery has no database.
  saga("s", V1).afterCommit("a", { do: ({ db }) => db });
});

test("an exception keeps its frames and causes within 3,000 bytes of valid text", () => {
  class ProviderError extends Error {}
  const { signal } = new AbortController();
  const cause = new AggregateError([new RangeError("innermost")], "😀".repeat(900));
  const long = exceptionOf(new ProviderError(`\ud800${"é".repeat(5000)}`, { cause }), signal);
  const whole = Object.values(long).join("");
  assert.ok(Buffer.byteLength(whole) <= 3000 && Buffer.from(whole).toString() === whole);
  assert.equal(long.type, "ProviderError");
  assert.match(long.stack, /^ +at .*workers\.test[^]*by: AggregateError[^]*RangeError: innermost/);
  const thrown = [undefined, "text", Object.create(null)].map((one) => exceptionOf(one, signal));
  const messages = thrown.map(({ message }) => message);
  assert.deepEqual(messages, ["undefined", "text", "an object that is no Error"]);
});

suite("with a node", () => {
  let node: TestNode, hf: Handfast, route: Awaited<ReturnType<typeof serve>>;
  let handler: (request: Request) => Promise<Response>;

  before(async () => {
    // As a proxy that removes the start of the path.
    const proxied = listener((request) => handler(request));
    route = await serve((request, response) => {
      request.url = request.url?.replace(/^\/api/, "");
      proxied(request, response);
    });
    node = await startNode({
      resources: { short: "worker:", shop: `service+${route.url}/api` },
      settings: { "resources.short.lease_ms": 2000, "resources.shop.signing_secret_env": "SECRET" },
      env: { SECRET },
    });
    hf = node.client;
  });
  after(() => Promise.all([node.stop(), route.close()]));

  /** A worker in a process of its own, whose function has begun. */
  async function childWorker(t: TestContext, name: string) {
    const child = spawn("node", [built("test/support/worker.js"), node.url, name], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    const closed = once(child, "close");
    t.after(() => child.kill("SIGKILL"));
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    const run = await until(() => hf.startSaga(name).catch(() => undefined));
    assert.equal((await lines.next()).value, "began");
    return { child, closed, lines, run };
  }

  async function untilStopping(pid: number | undefined): Promise<void> {
    type Listed = { workers: { name: string; stopping?: boolean }[] };
    await until(async () => {
      const { workers } = await hf.transport.request<Listed>("GET", "/v1/workers");
      return workers.some(({ name, stopping }) => stopping && name.includes(`-${pid}-`));
    });
  }

  test("the manual's program runs as it stands", async () => {
    const env = { PATH: process.env.PATH, HANDFAST_SERVER: node.url };
    const { stdout } = await promisify(execFile)("node", [built("examples/worker.js")], { env });
    assert.match(stdout, / charged 19.90 to visa\n$/);
  });

  test("a function's output, refusal and exception reach the caller", async (t) => {
    collectWarnings(t, "HANDFAST_LINT");
    const printed = t.mock.method(console, "error", () => undefined);
    const [undone, sorry] = [[] as unknown[], [] as unknown[]];
    const results = saga("results", {
      ...V1,
      onExhausted: "abort",
      input: z.object({ end: z.string() }),
    })
      .external("first.step", {
        do: () => ({ id: 2n ** 70n + 1n }),
        undo: ({ output }) => void undone.push(output),
      })
      .external("last.step", {
        retry: ONCE,
        do: function chargeCard({ input }) {
          if (input.end === "refuse") throw new Refusal({ why: "declined" });
          if (input.end === "throw") throw new RangeError("no such card");
        },
        undo: ({ output }) => void undone.push(output),
      })
      .afterAbort("sorry", { do: ({ reason }) => void sorry.push(reason.branch) });
    await node.worker(results);
    const run = (end: string) => hf.saga(results, { gid: end, input: { end } });
    const done = await run("return");
    const [id, nothing]: [bigint | number, null] = [
      done.output("first.step").id,
      done.output("last.step"),
    ];
    assert.deepEqual([id, nothing], [2n ** 70n + 1n, null]);
    await assert.rejects(run("refuse"), { name: "AbortedError", body: { why: "declined" } });
    await node.settle("refuse");
    await assert.rejects(run("throw"), /RangeError: no such card\s+at .*chargeCard/);
    await node.settle("throw");
    assert.deepEqual(
      [undone, sorry],
      [
        [null, { id }, null, { id }],
        ["last.step", "last.step"],
      ],
    );
    assert.match(
      String(printed.mock.calls[0]?.arguments),
      /attempt 1 of the do of `last.step` in throw/,
    );
  });

  test("an input that only the SDK refuses needs no undo", async () => {
    const input = z.object({ n: z.int().refine((n) => n > 0) });
    const picky = saga("picky", { ...V1, input, onExhausted: "abort" }).external("a", {
      do: () => 1,
      undo: () => 1,
    });
    await node.worker(picky);
    await assert.rejects(hf.saga("picky", { gid: "picky", input: { n: 0 } }), /bad_input/);
    assert.equal((await node.settle("picky")).state, "aborted");
  });

  test("an output that is too long never becomes a value", async () => {
    const undone: unknown[] = [];
    const work = () => "x".repeat(300_000);
    const long = saga("long", V1)
      .external("read", { do: work, undo: ({ output }) => void undone.push(output) })
      .wait("check", { require: "!input.refuses" });
    await node.worker(long, QUIET);
    const run = await hf.saga(long, { input: { refuses: false } });
    assert.throws(() => run.output("read"), /too long to keep/);
    await assert.rejects(hf.saga(long, { gid: "long", input: { refuses: true } }));
    assert.deepEqual([(await node.settle("long")).branches?.[0]?.state, undone], ["stuck", []]);
  });

  test("a timeout cancels a function, which is done if it returns all the same", async () => {
    const slow = saga("slow", V1)
      .external("returns", { timeout_ms: 20, compensation: "easy", do: cancelled })
      .external("throws", {
        ...{ timeout_ms: 20, retry: ONCE, if: "input.throws" },
        do: (call) => cancelled(call).then(() => assert.fail("stopped")),
      });
    await node.worker(slow, QUIET);
    assert.equal((await hf.saga(slow, { input: { throws: false } })).output("returns"), "timeout");
    await assert.rejects(hf.saga(slow, { input: { throws: true } }), /stopped.*passed its timeout/);
  });

  test("a caller signals a run, gets it again, and cancels it", async () => {
    const [began, undone] = [gate(), [] as unknown[]];
    const told = saga("told", { ...V1, deadline: "9d" })
      .wait("paid", { signal: "paid", output: z.object({ at: z.date() }) })
      .external("ship", {
        if: "input.ships",
        do: (call) => (began.open(), cancelled(call)),
        undo: ({ output }) => void undone.push(output),
      });
    await node.worker(told);
    const at = new Date(0);
    const paid = async (ships: boolean) => {
      const run = await hf.startSaga(told, { input: { ships } });
      await assert.rejects(run.result({ timeoutMs: 0 }), { name: "UnknownError" });
      await run.signal("paid", { at });
      return hf.getRun(told, run.gid);
    };
    const [kept, dropped] = [await paid(false), await paid(true)];
    assert.equal((await kept.result()).output("paid").at.getTime(), 0);
    await assert.rejects(kept.cancel(), { name: "ProblemError" });
    await assert.rejects(hf.getRun("other", kept.gid).result(), /no run of the saga other/);
    await began.opened;
    await dropped.cancel("changed my mind");
    await dropped.cancel();
    await assert.rejects(dropped.result(), /changed my mind/);
    await node.settle(dropped.gid);
    assert.deepEqual(undone, ["aborted"]);
  });

  test("a test skips the pauses of retries, and a wait of days", async () => {
    const flaky = saga("flaky", { ...V1, deadline: "9d" })
      .external("a", { do: ({ attempt }) => attempt, retry: { first: "1m", cap: "1m" } })
      .wait("rest", { delay: "3d" });
    await node.worker(flaky, QUIET);
    failStep(flaky, "a", { times: 2 });
    const run = await hf.startSaga(flaky, { input: {} });
    await node.settle(run.gid);
    await node.advance(3 * 86_400_000);
    assert.equal((await run.result()).output("a"), 3);
  });

  test("a worker runs each version that it has, and no more functions than it may", async (t) => {
    let [running, most] = [0, 0];
    const [old, next] = [1, 2].map((version) =>
      saga("versions", { version, deadline: "1h" })
        .wait("go", { signal: "go" })
        .external("a", {
          async do() {
            most = Math.max(most, (running += 1));
            await hf.transport.request("GET", "/v1/sagas");
            running -= 1;
            return version;
          },
        }),
    );
    await (await node.worker([old!, next!])).stop();
    const runs = await Promise.all(
      [old!, next!, old!, next!, old!].map((one) => hf.startSaga(one, { input: {} })),
    );
    const warnings = collectWarnings(t, "HANDFAST_SAGA");
    for (const one of [saga("unrelated", V1).external("a", { do: () => 1 }), next!]) {
      await (await node.worker(one)).stop();
    }
    assert.match(String(warnings[0]), /^versions@1 has open runs/);
    await Promise.all(runs.map((run) => run.signal("go")));
    await node.worker([old!, next!], { concurrency: 2 });
    const outputs = await Promise.all(runs.map(async (run) => (await run.result()).output("a")));
    assert.deepEqual([outputs, most], [[1, 2, 1, 2, 1], 2]);
  });

  test("a saga moves from a route behind a proxy to workers", needsPostgres, async () => {
    await using db = await newPostgres();
    await Promise.all([1, 2, 3, 4].map(() => barrier.createTable(db.pool)));
    const step = steps({ pool: db.pool, secret: SECRET, rootPath: "/api" });
    const old = step
      .saga("moved", { ...V1, resource: "shop", deadline: "1h" })
      .wait("go", { signal: "go" })
      .external("a", { do: () => "route" });
    const next = saga("moved", { version: 2, deadline: "1h" })
      .wait("go", { signal: "go" })
      .external("a", { do: () => "worker" });
    handler = step.mount(old);
    const start = async () => [await node.worker(next), await step.register(hf)] as const;
    await (await start())[0].stop();
    const runs = await Promise.all([old, next].map((one) => hf.startSaga(one, { input: {} })));
    assert.deepEqual((await start())[1], { newer: [] });
    await Promise.all(runs.map((run) => run.signal("go")));
    const outputs = await Promise.all(runs.map(async (run) => (await run.result()).output("a")));
    assert.deepEqual(outputs, ["route", "worker"]);
  });

  test("a resource that the node lacks stops the start", async () => {
    const work = { do: () => 1 };
    const lost = saga("lost", { ...V1, workers: "none" }).external("a", work);
    await assert.rejects(hf.worker(lost).start(), { code: "no_such_resource" });
    const step = steps({ pool: new pg.Pool(), secret: false });
    step.mount(step.saga("lost", { ...V1, resource: "none" }).external("a", work));
    await assert.rejects(step.register(hf), /lost@1 has its functions at `none`/);
  });

  test("a result that is refused blocks no other", async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const limited = new Handfast(node.url, {
      fetch: async (url, init) =>
        String(init?.body).includes("xxxx")
          ? new Response(null, { status: 413 })
          : fetch(url, init),
    });
    const sized = saga("sized", V1)
      .external("long", { do: () => "xxxx", compensation: "easy" })
      .external("short", { do: () => "x", after: [], compensation: "easy" });
    const worker = await limited.worker(sized).start();
    t.after(() => worker.stop());
    const run = await hf.saga(sized, { input: {} });
    assert.equal(run.output("short"), "x");
    assert.throws(() => run.output("long"), /too long/);
  });

  for (const { name, needs, open } of DATABASES) {
    test(`a transaction step commits once, or not at all, on ${name}`, needs, async () => {
      await using own = await open();
      await own.rows("CREATE TABLE entry (n int)");
      const [written, count] = [gate(), () => number(own, "SELECT count(*) FROM entry")];
      const undone: unknown[] = [];
      const input = z.object({ end: z.enum(["commit", "refuse", "hang"]) });
      const booked = saga(name, { ...V1, input, pool: own.pool as Pool })
        .transaction("book", {
          async do({ db, input }) {
            await db.query("INSERT INTO entry VALUES (1)");
            if (input.end === "hang") await (written.open(), gate().opened);
            return 7;
          },
          undo: ({ db, output }) => (undone.push(output), db.query("DELETE FROM entry")),
        })
        .wait("check", { require: "input.end != 'refuse'" })
        .afterCommit("tell", { do: ({ db }) => db.query("INSERT INTO entry VALUES (2)") });
      const workers = await Promise.all([1, 2, 3].map(() => node.worker(booked, QUIET)));
      const start = (end: z.infer<typeof input>["end"]) => hf.startSaga(booked, { input: { end } });
      const hung = await start("hang");
      await written.opened;
      // Its start must not wait for the locks of the step.
      workers.push(await node.worker(booked, QUIET));
      await hung.cancel();
      assert.deepEqual([(await node.settle(hung.gid)).state, await count()], ["aborted", 0]);
      await node.settle(await gidOf(start("refuse")));
      assert.deepEqual([undone, await count()], [[7], 0]);
      failStep(booked, "book", { times: 1 });
      await node.settle((await start("commit")).gid);
      assert.equal(await count(), 2);
      await Promise.all(workers.map((worker) => worker.stop()));
    });
  }

  test("SIGTERM lets a function finish and takes no more; a second signal cancels", async (t) => {
    const [patient, hasty] = await Promise.all([
      childWorker(t, "patient"),
      childWorker(t, "hasty"),
    ]);
    for (const { child } of [patient, hasty]) {
      child.kill("SIGTERM");
      await untilStopping(child.pid);
    }
    const late = await hf.startSaga("patient");
    patient.child.stdin.write("\n");
    hasty.child.kill("SIGINT");
    assert.equal((await patient.run.result()).output("a"), "child");
    assert.equal((await hasty.lines.next()).value, "shutdown");
    for (const { closed, lines } of [patient, hasty]) {
      assert.deepEqual([await closed, (await lines.next()).done], [[0, null], true]);
    }
    await node.worker(saga("patient", V1).external("a", { do: ({ attempt }) => attempt }));
    assert.equal((await late.result()).output("a"), 1);
  });

  test("a stop waits for the deliveries of a decided run", async () => {
    let delivered = 0;
    const told = saga("last", V1)
      .external("a", { do: () => 1 })
      .afterCommit("tell", { for_each: "[1, 2, 3, 4]", do: () => void (delivered += 1) });
    const worker = await node.worker(told);
    await hf.saga(told, { input: {} });
    await worker.stop();
    assert.equal(delivered, 4);
  });

  test("a stop cancels functions after its grace", async () => {
    const began = gate();
    const graced = saga("graced", V1).external("a", {
      do: (call) => (began.open(), cancelled(call)),
    });
    const worker = await node.worker(graced, { graceMs: 1 });
    const run = await hf.startSaga(graced, { input: {} });
    await began.opened;
    await worker.stop();
    assert.equal((await run.result()).output("a"), "shutdown");
  });

  test("the call of a killed worker is repeated, and a paused one loses its lease", async (t) => {
    const names = ["short-killed", "short-paused"];
    const [killed, paused] = await Promise.all(names.map((name) => childWorker(t, name)));
    killed!.child.kill("SIGKILL");
    paused!.child.kill("SIGSTOP");
    const second = { do: () => "second" };
    await node.worker(
      names.map((name) => saga(name, { ...V1, workers: "short" }).external("a", second)),
    );
    for (const { run } of [killed!, paused!])
      assert.equal((await run.result()).output("a"), "second");
    paused!.child.kill("SIGCONT");
    assert.equal((await paused!.lines.next()).value, "lost");
  });

  test("a function that blocks the event loop keeps its lease", async () => {
    const blocking = saga("blocking", { ...V1, workers: "short" }).external("a", {
      // A starved machine may lose an attempt. Without the thread, each one is lost.
      retry: { attempts: 10, cap: "1s" },
      do: () => spawnSync("sleep", ["3"]).status,
    });
    await node.worker(blocking);
    assert.equal((await hf.saga(blocking, { input: {} })).output("a"), 0);
  });
});

test("a step and its caller outlive the node, without a second attempt", async (t) => {
  const warnings = collectWarnings(t, "HANDFAST_WORKER");
  await using node = await startNode();
  const [began, resumed] = [gate(), gate()];
  let calls = 0;
  const long = saga("long", V1).external("a", {
    do: () => ((calls += 1), began.open(), resumed.opened.then(() => calls)),
  });
  await node.worker(long);
  const result = (await node.client.startSaga(long, { input: {} })).result();
  await began.opened;
  await node.kill();
  await until(() => warnings.length === 1);
  await node.restart();
  await until(() => warnings.length === 2);
  resumed.open();
  assert.deepEqual([(await result).output("a"), calls], [1, 1]);
  assert.match(warnings.join("\n"), /^.*cannot reach the node.*\n.*reaches the node again$/);
});

test("a worker outlives a changed token, and ends when it loses its rights", async (t) => {
  const warnings = collectWarnings(t, "HANDFAST_WORKER");
  const printed = t.mock.method(console, "error", () => undefined);
  const directory = await mkdtemp(join(tmpdir(), "handfast-token-"));
  t.after(() => rm(directory, { recursive: true }));
  const tokenFile = join(directory, "token");
  const env = { ADMIN: `admin-${SECRET}${SECRET}`, TEAM: `old-${SECRET}${SECRET}` };
  const settings = {
    ...{ "auth.tokens.admin.role": "operate", "auth.tokens.admin.token_env": "ADMIN" },
    ...{ "auth.tokens.team.role": "write", "auth.tokens.team.token_env": "TEAM" },
  };
  await using node = await startNode({ settings, env, token: env.ADMIN });
  const owned = saga("owned", { ...V1, deadline: "1h" })
    .external("a", { do: () => 1 })
    .wait("rest", { delay: "1m", if: "input.rests" });
  await (await node.worker(owned)).stop();
  const stranger = new Handfast(node.url, { token: "wrong" });
  await assert.rejects(stranger.worker(owned).start(), { status: 401 });

  await writeFile(tokenFile, env.TEAM);
  const hf = new Handfast(node.url, { tokenFile });
  const worker = await hf.worker(owned).start();
  const ended = assert.rejects(worker.ended, { status: 403 });
  t.after(() => worker.stop({ graceMs: 0 }).catch(() => undefined));
  await (await hf.startSaga(owned, { input: { rests: true } })).cancel();
  env.TEAM = `new-${SECRET}${SECRET}`;
  await node.restart();
  await until(() => warnings.length > 0);
  await writeFile(tokenFile, env.TEAM);
  assert.equal((await hf.saga(owned, { input: { rests: false } })).output("a"), 1);
  settings["auth.tokens.team.role"] = "read";
  await node.restart();
  await ended;
  assert.match(String(printed.mock.calls[0]?.arguments), /the worker .* ends: /);
});
