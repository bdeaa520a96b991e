// Measures blocks with sessions, against the same work by hand with the same driver. It makes its
// own databases, on the servers in HANDFAST_TEST_POSTGRES and HANDFAST_TEST_MYSQL, and its own
// node, from HANDFAST_BINARY. Run `./check build` first.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtemp, open, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { fileURLToPath } from "node:url";
import { parseArgs, promisify } from "node:util";

import { Handfast } from "handfast";
import { startNode } from "handfast/testing";
import mysql2 from "mysql2/promise";
import pg from "pg";

import { newMysql, newPostgres } from "../dist/test/support/databases.js";

const CALLERS = [1, 32];
const ACCOUNTS = Math.max(...CALLERS);
/** The compiler works by the number of calls, so a warm-up by time would favour the faster way. */
const WARM_UP_BLOCKS = 4000;
/** Every leased gid has this. */
const LEASED = "-8f45-";
const AMOUNTS = { from: -1, decider: -1, to: 1 };

const DRIVERS = {
  postgres: {
    create: (resource) => newPostgres(resource === "to" ? 1 : 0),
    pool: (url) => new pg.Pool({ connectionString: url, max: ACCOUNTS }),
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

/** A way without `against` is what the ways after it are compared with. */
const WAYS = {
  "two databases, by hand": { block: byHand, resources: ["from", "to"] },
  "the node decides": { block: bySdk, resources: ["from", "to"], against: true },
  may_decide: { block: bySdk, resources: ["decider", "to"], against: true },
  "a local transaction": { block: locally, resources: ["decider"] },
  "one database, may_decide": { block: bySdk, resources: ["decider"], against: true },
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
async function measure({ dialect, way, callers, seconds, urls, nodeUrl, directory }) {
  const [driver, { block, resources }] = [DRIVERS[dialect], WAYS[way]];
  const sides = resources.map((resource) => {
    return { resource, amount: AMOUNTS[resource], pool: driver.pool(urls[resource]) };
  });
  const decisions = await open(join(directory, "log"), "a");
  const stage = { driver, sides, decisions, hf: new Handfast(nodeUrl) };
  const run = (account) => block(stage, account);
  // Many callers warm the compiler up sooner. The second part settles on those that are measured.
  const first = await repeat(run, ACCOUNTS, { blocks: WARM_UP_BLOCKS });
  const second = await repeat(run, callers, { seconds: seconds / 2 });
  const measured = await repeat(run, callers, { seconds });
  await Promise.all([decisions.close(), ...sides.map(({ pool }) => pool.end())]);
  return { ...measured, count: first.count + second.count + measured.count };
}

async function report(stage, databases) {
  for (const callers of CALLERS) {
    let baseRate;
    for (const [way, { resources, against }] of Object.entries(WAYS)) {
      for (const db of Object.values(databases)) await db.rows("UPDATE account SET balance = 0");
      const job = JSON.stringify({ ...stage, way, callers });
      const args = [...process.execArgv, fileURLToPath(import.meta.url), "--measure", job];
      const { stdout } = await promisify(execFile)(process.execPath, args);
      const { count, rate, leasedShare, microseconds } = JSON.parse(stdout);
      for (const resource of resources) {
        const [{ sum }] = await databases[resource].rows("SELECT sum(balance) AS sum FROM account");
        assert.equal(Number(sum), AMOUNTS[resource] * count, `\`${resource}\` has a wrong balance`);
      }
      if (!against) baseRate = rate;
      const figures = [rate.toFixed(0), (rate / baseRate).toFixed(2), microseconds.toFixed(0)];
      if (against) figures.push(`${(leasedShare * 100).toFixed(0)} %`);
      printRow(stage.dialect, String(callers), way, ...figures);
    }
  }
}

function printRow(dialect, callers, way, ...figures) {
  const right = figures.map((figure) => figure.padStart(12)).join("");
  console.log(`${dialect.padEnd(9)}${callers.padStart(7)}  ${way.padEnd(25)}${right}`);
}

async function compare(dialect, seconds) {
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
    const settings = { "resources.decider.may_decide": true };
    const node = await startNode({ resources: urls, settings });
    cleanups.push(() => node.stop());
    await report({ dialect, seconds, urls, nodeUrl: node.url, directory }, databases);
  } finally {
    for (const cleanup of cleanups.reverse()) await cleanup();
  }
}

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "10" },
    database: { type: "string", multiple: true, default: Object.keys(DRIVERS) },
    measure: { type: "string" },
  },
});
if (values.measure) {
  console.log(JSON.stringify(await measure(JSON.parse(values.measure))));
} else {
  const seconds = Number(values.seconds);
  assert.ok(seconds > 0, "--seconds must be a positive number");
  assert.ok(
    values.database.every((one) => one in DRIVERS),
    "--database must be postgres or mysql",
  );
  printRow("database", "callers", "way", "per second", "ratio", "client's µs", "leased");
  for (const dialect of values.database) await compare(dialect, seconds);
  console.log("The databases hold every block that was counted.");
}
