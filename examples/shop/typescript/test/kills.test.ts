import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Handfast } from "handfast";
import pg from "pg";

const postgres = process.env.SHOP_POSTGRES ?? process.env.HANDFAST_TEST_POSTGRES?.split(",")[0];
const stage = spawn(fileURLToPath(new URL("../../start", import.meta.url)), {
  env: { ...process.env, SHOP_POSTGRES: postgres, SHOP_PORT: "0", SHOP_JOB_SECONDS: "0.1" },
});
const ended = once(stage, "exit");
/** The latest value of each `NAME: VALUE` that `start` has printed. */
const printed: Record<string, string> = {};
createInterface(stage.stdout).on("line", (line) => {
  const [name = "", value = ""] = line.split(": ");
  printed[name] = value;
});
let log = "";
stage.stderr.on("data", (text) => (log += String(text)));

const pools = new Map<string, pg.Pool>();

function address(role: string): string {
  const [pathname, host] = printed[`database ${role}`]!.split(" at ");
  return Object.assign(new URL(postgres || `postgres://postgres@${host}`), { pathname }).href;
}

/** Keeps its connections, because a new one costs far more than a statement. */
async function query(role: string, sql: string): Promise<Record<string, unknown>[]> {
  const url = address(role);
  const pool = pools.get(url) ?? new pg.Pool({ connectionString: url }).on("error", () => null);
  pools.set(url, pool);
  return (await pool.query(sql)).rows;
}

/** Repeats a check until it passes. After two minutes, its error is thrown. */
async function eventually<T>(check: () => T | Promise<T>): Promise<T> {
  const end = Date.now() + 120_000;
  for (let pause = 20; ; pause = Math.min(pause * 1.5, 250)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
    await sleep(pause);
  }
}

/** Waits until the log gets a line with this text. */
function logged(text: RegExp): Promise<void> {
  const from = log.length;
  return eventually(() => assert.match(log.slice(from), text));
}

/** Kills a process, and waits until its successor has logged this. */
async function crash(name: string, text = new RegExp(`${name} is ready`)): Promise<void> {
  const pid = printed[`process ${name}`];
  process.kill(Number(pid), "SIGKILL");
  const isReady = async () => assert.ok((await fetch(`${printed.node}/readyz`)).ok);
  if (name !== "node") await logged(text);
  await eventually(() => assert.notEqual(printed[`process ${name}`], pid));
  if (name === "node") await eventually(isReady);
}

/** Sends a request until it gets one of these statuses, as a customer's program must. */
function post(path: string, body: object, statuses = [201, 409]): Promise<number> {
  return eventually(async () => {
    const headers = { "content-type": "application/json" };
    const request = { method: "POST", headers, body: JSON.stringify(body) };
    const response = await fetch(printed.shop + path, request);
    const text = await response.text();
    assert.ok(statuses.includes(response.status), text);
    return response.status;
  });
}

function order(id: string, card = "alice", count = 1): Promise<number> {
  return post("/orders", { id, item: "book", count, card });
}

function reserve(id: string, card = "alice", count = 1): Promise<number> {
  return post("/reservations", { id, item: "book", count, card }, [202, 409]);
}

function confirm(id: string): Promise<number> {
  return post(`/reservations/${id}/confirm`, {});
}

async function checkBooks(told: string[]): Promise<void> {
  const column = async (role: string, sql: string) =>
    (await query(role, sql)).map((row) => Object.values(row)[0]);
  const [ids, sold] = [told.toSorted(), told.length];
  assert.deepEqual((await column("orders", "SELECT id FROM orders")).sort(), ids);
  assert.deepEqual((await column("payments", "SELECT order_id FROM receipts")).sort(), ids);
  assert.deepEqual(await column("stock", "SELECT stock FROM items"), [1000 - sold]);
  assert.deepEqual(await column("payments", "SELECT balance FROM cards ORDER BY name"), [
    10000 - 12 * sold,
    20,
  ]);
  assert.deepEqual(await column("orders", "SELECT total FROM revenue"), [12 * sold]);
  const prepared = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()";
  assert.deepEqual([await column("stock", prepared), await column("orders", prepared)], [[], []]);
}

test("the shop keeps its books through kills of every process, and a deployment", async (t) => {
  t.after(async () => {
    await Promise.all([...pools.values()].map((pool) => pool.end()));
    stage.kill();
    await ended;
    if (process.env.SHOP_LOG) console.error(log);
  });
  await eventually(() => assert.ok(printed.shop && log.includes("job is ready"), log));

  assert.equal(await order("first"), 201);
  assert.equal(await order("first"), 201);
  assert.equal(await order("declined", "bob", 2), 409);
  assert.equal(await order("sold-out", "alice", 1001), 409);
  const told = ["first"];

  // The application dies while its charge waits for the card's row. The undo must refund it.
  const blocker = new pg.Client(address("payments"));
  await blocker.connect();
  await blocker.query("BEGIN; SELECT FROM cards FOR UPDATE");
  const orphan = order("orphan");
  const waiting =
    "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
  await eventually(async () => assert.notEqual((await query("payments", waiting)).length, 0));
  await Promise.all([crash("app"), blocker.end()]);
  assert.equal(await orphan, 409);

  // These two stay open through the kills and the deployment.
  const hf = new Handfast(printed.node!);
  await Promise.all([reserve("patient"), reserve("poor", "bob", 2)]);

  let [isOpen, sent] = [true, 0];
  const reserveAndConfirm = (id: string) => reserve(id).then(() => confirm(id));
  const customer = async (buy = (id: string) => order(id)) => {
    while (isOpen) {
      const id = `o${sent++}`;
      if ((await buy(id)) === 201) told.push(id);
    }
  };
  const customers = Promise.all([customer(), customer(), customer(reserveAndConfirm)]);
  const sell = async () => {
    const goal = told.length + 3;
    await eventually(() => assert.ok(told.length >= goal, "the shop sells nothing"));
  };
  try {
    for (const names of [
      ["app"],
      ["payments"],
      ["job"],
      ["node"],
      ["app", "payments", "job", "node"],
    ]) {
      await sell();
      await Promise.all(names.map((name) => crash(name)));
    }
    await sell();

    writeFileSync(printed.versions!, "2");
    await crash("app", /reservation@1 has open runs.*order-patient.*hold/);
    writeFileSync(printed.versions!, "2,1");
    await logged(/app is ready/);
    assert.equal(await reserve("patient"), 202);
    assert.deepEqual([await confirm("patient"), await confirm("poor")], [201, 409]);
    assert.equal(await reserveAndConfirm("later"), 201);
    await post("/orders", { id: "later", item: "book", count: 2, card: "alice" }, [422]);
    assert.equal((await hf.get("order-later")).saga, "reservation@2");
    told.push("patient", "later");
  } finally {
    isOpen = false;
    await customers;
  }

  // When all has ended, nothing can change the books any more.
  for (const id of [
    "orphan",
    "patient",
    "poor",
    "later",
    ...Array.from({ length: sent }, (_, n) => `o${n}`),
  ]) {
    await eventually(async () =>
      assert.match((await hf.get(`order-${id}`)).state, /^(committed|aborted)$/),
    );
  }
  await eventually(() => checkBooks(told));
  writeFileSync(printed.versions!, "2");
  await crash("app");
  t.diagnostic(`${told.length} orders committed, ${sent + 7 - told.length} aborted`);
});
