// Measures blocks with sessions, against the same work by hand with the same driver. It makes its
// own databases, on the servers in HANDFAST_TEST_POSTGRES and HANDFAST_TEST_MYSQL, and its own
// node, from HANDFAST_BINARY. Run `./check build` first.
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, open, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

import { Handfast } from "handfast";
import { startNode } from "handfast/testing";
import mysql2 from "mysql2/promise";
import pg from "pg";

import { newMysql, newPostgres } from "../dist/test/support/databases.js";

const CALLERS = [1, 32];
const ACCOUNTS = Math.max(...CALLERS);
/** The compiler works by the number of calls, so a warm-up by time would favour the faster way. */
const WARM_UP_BLOCKS = 4000;
/** The node records decisions a little later, which must not slow the next way. */
const REST_MS = 300;
/** Every leased gid has this. */
const LEASED = "-8f45-";
const AMOUNTS = { from: -1, decider: -1, to: 1 };

const DRIVERS = {
  postgres: {
    create: (resource) => newPostgres(resource === "to" ? 1 : 0),
    pool: (url) => new pg.Pool({ connectionString: url, max: ACCOUNTS, idleTimeoutMillis: 0 }),
    take: (pool) => pool.connect(),
    update: "UPDATE account SET balance = balance + $1 WHERE id = $2",
    begin: () => "BEGIN",
    prepare: (id) => [`PREPARE TRANSACTION '${id}'`],
    commit: (id) => [`COMMIT PREPARED '${id}'`],
  },
  mysql: {
    create: () => newMysql(),
    pool: (uri) => mysql2.createPool({ uri, connectionLimit: ACCOUNTS }),
    take: (pool) => pool.getConnection(),
    update: "UPDATE account SET balance = balance + ? WHERE id = ?",
    begin: (id) => `XA START '${id}'`,
    prepare: (id) => [`XA END '${id}'`, `XA PREPARE '${id}'`],
    commit: (id) => [`XA COMMIT '${id}'`],
  },
};

/** Each is compared with the first one that has as many databases. */
const WAYS = {
  "two databases, by hand": { block: byHand, resources: ["from", "to"] },
  "the node decides": { block: bySdk, resources: ["from", "to"] },
  may_decide: { block: bySdk, resources: ["decider", "to"] },
  "a local transaction": { block: locally, resources: ["decider"] },
  "one database, may_decide": { block: bySdk, resources: ["decider"] },
};

/** Both sides work in turn, and prepare and commit side by side, as they do with the SDK. */
async function byHand({ driver, sides, decisions }, account) {
  const [id, clients] = [randomUUID(), []];
  for (const [at, { pool, amount }] of sides.entries()) {
    clients.push(await driver.take(pool));
    await clients[at].query(driver.begin(`${id}-${at}`));
    await clients[at].query(driver.update, [amount, account]);
  }
  const onBoth = (statements) =>
    Promise.all(
      clients.map(async (client, at) => {
        for (const statement of statements(`${id}-${at}`)) await client.query(statement);
      }),
    );
  await onBoth(driver.prepare);
  await decisions.write(`${id}\n`);
  await decisions.datasync();
  await onBoth(driver.commit);
  for (const client of clients) client.release();
}

async function locally({ driver, sides: [{ pool, amount }] }, account) {
  const client = await driver.take(pool);
  await client.query("BEGIN");
  await client.query(driver.update, [amount, account]);
  await client.query("COMMIT");
  client.release();
}

function bySdk({ driver, sides, hf }, account) {
  return hf.transaction(undefined, async (tx) => {
    for (const { resource, pool, amount } of sides) {
      await (await tx.join(resource, pool)).query(driver.update, [amount, account]);
    }
  });
}

/** Each caller has its own account, so none waits for a row. */
async function repeat(block, callers, { seconds = 0, blocks = 0 }) {
  const [start, cpuBefore] = [performance.now(), process.cpuUsage()];
  let [count, leased] = [0, 0];
  const caller = async (_, account) => {
    do {
      const done = await block(account);
      if (done?.gid.includes(LEASED)) leased += 1;
      count += 1;
    } while (performance.now() - start < seconds * 1000 || count < blocks);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(cpuBefore);
  const rate = (count * 1000) / (performance.now() - start);
  return { count, rate, leasedShare: leased / count, microseconds: (user + system) / count };
}

/** Runs in a process of its own, because the SDK's hooks slow down all promises of a process. */
async function measure({ dialect, way, urls, nodeUrl, directory }) {
  const [driver, { block, resources }] = [DRIVERS[dialect], WAYS[way]];
  const sides = resources.map((resource) => {
    return { resource, amount: AMOUNTS[resource], pool: driver.pool(urls[resource]) };
  });
  const decisions = await open(join(directory, "log"), "a");
  const stage = { driver, sides, decisions, hf: new Handfast(nodeUrl) };
  const run = (account) => block(stage, account);
  process.on("message", async ({ callers, ...length }) => {
    process.send(await repeat(run, callers, length));
  });
  process.once("disconnect", () => process.exit());
  process.send("ready");
}

/** Starts the process of a way. Its `turn` measures once, and checks the books. */
async function startWay(stage, databases, way) {
  const job = JSON.stringify({ ...stage, way });
  const child = fork(fileURLToPath(import.meta.url), ["--measure", job]);
  const exited = new globalThis.AbortController();
  child.once("exit", () => exited.abort());
  const answer = async () => (await once(child, "message", { signal: exited.signal }))[0];
  await answer();
  async function turn(work) {
    for (const db of Object.values(databases)) await db.rows("UPDATE account SET balance = 0");
    child.send(work);
    const measured = await answer();
    for (const resource of WAYS[way].resources) {
      const [{ sum }] = await databases[resource].rows("SELECT sum(balance) AS sum FROM account");
      assert.equal(Number(sum), AMOUNTS[resource] * measured.count, `\`${resource}\` is wrong`);
    }
    await sleep(REST_MS);
    return measured;
  }
  return { way, turn, stop: () => child.kill() && once(child, "exit") };
}

/** The ways take turns, so that a change of the machine's speed meets all of them. */
async function report({ dialect, seconds, rounds }, ways) {
  // Many callers warm the compiler up sooner.
  for (const { turn } of ways) await turn({ callers: ACCOUNTS, blocks: WARM_UP_BLOCKS });
  for (const callers of CALLERS) {
    const turns = ways.map(() => []);
    for (let round = 0; round <= rounds; round += 1) {
      for (const [at, { turn }] of ways.entries()) turns[at].push(await turn({ callers, seconds }));
    }
    // The first round only settles on this number of callers.
    const median = (at, name) =>
      turns[at].slice(1).sort((one, other) => one[name] - other[name])[rounds >> 1][name];
    for (const [at, { way }] of ways.entries()) {
      const [rate, microseconds] = [median(at, "rate"), median(at, "microseconds")];
      const ratio = rate / median(0, "rate");
      const figures = [rate.toFixed(0), ratio.toFixed(2), microseconds.toFixed(0)];
      if (at > 0) figures.push(`${(median(at, "leasedShare") * 100).toFixed(0)} %`);
      printRow(dialect, String(callers), way, ...figures);
    }
  }
}

function printRow(dialect, callers, way, ...figures) {
  const right = figures.map((figure) => figure.padStart(12)).join("");
  console.log(`${dialect.padEnd(9)}${callers.padStart(7)}  ${way.padEnd(25)}${right}`);
}

async function compare(dialect, seconds, rounds) {
  const cleanups = [];
  try {
    const [databases, urls] = [{}, {}];
    for (const resource of Object.keys(AMOUNTS)) {
      const db = await DRIVERS[dialect].create(resource);
      cleanups.push(db.drop);
      await db.rows("CREATE TABLE account (id integer PRIMARY KEY, balance bigint NOT NULL)");
      const rows = Array.from({ length: ACCOUNTS }, (_, id) => `(${id}, 0)`);
      await db.rows(`INSERT INTO account VALUES ${rows.join(", ")}`);
      [databases[resource], urls[resource]] = [db, db.url];
    }
    // Beside the node's data, so that both sync to the same disk.
    const directory = await mkdtemp(join(tmpdir(), "handfast-decisions-"));
    cleanups.push(() => rm(directory, { recursive: true }));
    const settings = {
      "resources.decider.may_decide": true,
      "resources.from.session_leases": true,
    };
    const node = await startNode({ resources: urls, settings });
    cleanups.push(() => node.stop());
    const stage = { dialect, seconds, rounds, urls, nodeUrl: node.url, directory };
    for (const count of [2, 1]) {
      const names = Object.keys(WAYS).filter((way) => WAYS[way].resources.length === count);
      const ways = await Promise.all(names.map((way) => startWay(stage, databases, way)));
      await report(stage, ways).finally(() => Promise.all(ways.map(({ stop }) => stop())));
    }
  } finally {
    for (const cleanup of cleanups.reverse()) await cleanup();
  }
}

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "2" },
    rounds: { type: "string", default: "5" },
    database: { type: "string", multiple: true, default: Object.keys(DRIVERS) },
    measure: { type: "string" },
  },
});
if (values.measure) {
  await measure(JSON.parse(values.measure));
} else {
  const [seconds, rounds] = [Number(values.seconds), Number(values.rounds)];
  assert.ok(Number.isInteger(rounds) && rounds > 0, "--rounds must be a positive whole number");
  assert.ok(seconds > 0, "--seconds must be a positive number");
  assert.ok(
    values.database.every((one) => one in DRIVERS),
    "--database must be postgres or mysql",
  );
  printRow("database", "callers", "way", "per second", "ratio", "client's µs", "leased");
  for (const dialect of values.database) await compare(dialect, seconds, rounds);
  console.log("The databases hold every block that was counted.");
}
