// The drivers and ORMs in blocks under a lease. The rules of leases are in the conformance suite.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { promisify } from "node:util";

import { AbortedError, Handfast, UnknownError, UnreachableError } from "handfast";
import mysql2 from "mysql2/promise";
import pg from "pg";

import { serve } from "../dist/test/support/http.js";
import { onEachDatabase, openDrizzle, openPrisma, openTypeorm } from "./support.js";

const put = (on, id) => on.query(`INSERT INTO item VALUES (${id})`);

function openPool({ dialect, db }) {
  const pool =
    dialect === "mysql"
      ? mysql2.createPool({ uri: db.url, connectionLimit: 1 })
      : new pg.Pool({ connectionString: db.url, max: 1 }).on("error", () => undefined);
  return { orm: pool, put, close: () => pool.end() };
}

/** A new client that notes its requests. `rewrite` can change the text of the node's responses. */
function leasingClient({ node }, rewrite = (text) => text) {
  const requests = [];
  let leases = 0;
  const hf = new Handfast(node.url, {
    async fetch(url, init) {
      const [verb] = /\w+$/.exec(url);
      // On a stalled machine, a request must not miss its time limit.
      const response = await fetch(url, { ...init, signal: undefined });
      const text = await response.text();
      if (verb === "leases") leases += 1;
      else if (verb !== "report" && JSON.parse(text).code !== "take_lease") requests.push(verb);
      return new Response(rewrite(text, verb) || null, response);
    },
  });
  const run = (block, options) => {
    requests.length = 0;
    return hf.transaction(undefined, block, options);
  };
  return { hf, run, requests: () => [...requests], leases: () => leases };
}

/** Changes only the first lease. No lease runs out, so that a test can count them. */
function inFirstLease(change) {
  let isFirst = true;
  return (text, verb) => {
    if (verb !== "leases") return text;
    const lease = { ...JSON.parse(text), usable_ms: 600_000 };
    if (isFirst) change(lease);
    isFirst = false;
    return JSON.stringify(lease);
  };
}

/** Changes the statements of the lease. */
const inLease = (change) => (text, verb) => {
  if (verb !== "leases") return text;
  const lease = JSON.parse(text);
  if (lease.sessions) change(lease.sessions.db);
  return JSON.stringify(lease);
};

function sharedTests(stage, requestsOfCommit) {
  for (const open of [openPool, openTypeorm, openPrisma, openDrizzle]) {
    test(`${open.name.slice(4)} commits and aborts`, async (t) => {
      const { orm, put, close } = await open(stage);
      t.after(close);
      const { run, requests } = leasingClient(stage);
      const done = await run(async (tx) => put(await tx.join("db", orm), 1));
      assert.deepEqual([requests(), await stage.ids()], [requestsOfCommit, [1]]);
      const failing = run(async (tx) => {
        await put(await tx.join("db", orm), 2);
        assert.fail("no credit");
      });
      await assert.rejects(failing, /no credit/);
      await put(orm, 3);
      assert.deepEqual(await stage.ids(), [1, 3]);
      const shown = ({ state, branches }) => [state, branches.map((b) => [b.id, b.name, b.state])];
      assert.deepEqual(shown(done.transaction), shown(await stage.node.settle(done.gid)));
    });
  }

  test("the connection returns to its pool as it was", async (t) => {
    const { orm: pool, close } = openPool(stage);
    t.after(close);
    const state = async () =>
      stage.dialect === "mysql"
        ? (await pool.query("SELECT CONNECTION_ID(), @@wait_timeout, @@lock_wait_timeout"))[0]
        : (await pool.query("SELECT pg_backend_pid(), current_setting('statement_timeout')")).rows;
    const before = await state();
    const { run } = leasingClient(stage);
    await run(async (tx) => put(await tx.join("db", pool), 1));
    await assert.rejects(run((tx) => tx.join("db", pool).then(() => assert.fail("no credit"))));
    assert.deepEqual(await state(), before);
  });

  test("the ORM's isolation level holds", async (t) => {
    const { orm, count, close } = openPrisma(stage, false, { isolationLevel: "ReadCommitted" });
    t.after(close);
    const { run } = leasingClient(stage);
    let next;
    const written = new Promise((resolve) => (next = resolve)).then(() => put(stage.db.pool, 1));
    const { value } = await run(async (tx) => {
      const db = await tx.join("db", orm);
      const before = await count(db);
      next();
      await written;
      return [before, await count(db)];
    });
    assert.deepEqual(value, [0, 1]);
  });
}

function renewalTests(stage) {
  const join = (tx) => tx.join("db", stage.db.pool);

  test("concurrent first blocks share one lease", async () => {
    const lasting = inFirstLease(() => undefined);
    const { run, requests, leases } = leasingClient(stage, lasting);
    await Promise.all([run(join), run(join), run(join)]);
    assert.deepEqual([requests(), leases()], [["commit", "commit", "commit"], 1]);
  });

  const unavailable = (lease) => Object.assign(lease, { sessions: {}, unavailable: ["db"] });
  const failing = (lease) => lease.sessions.db.session.begin.push("SELECT no_such_column");
  for (const [fault, change, sessions, firstRequest] of [
    ["has run out on arrival", (lease) => (lease.usable_ms = 0), [], "commit"],
    ["fails to begin", failing, [], "open"],
    ["lacks a database that is back", unavailable, [], "open"],
    ["lacks a named database that is back", unavailable, ["db"], "transactions"],
  ]) {
    test(`the next block replaces a lease that ${fault}`, async () => {
      const { run, requests, leases } = leasingClient(stage, inFirstLease(change));
      await run(join, { sessions });
      assert.equal(requests()[0], firstRequest);
      await run(join, { sessions });
      assert.deepEqual([requests(), leases()], [["commit"], 2]);
    });
  }

  test("a block does not run if the request for a lease has no response", async () => {
    const { run } = leasingClient(stage, (text, verb) => {
      if (verb === "leases") throw new Error("the response is lost");
      return text;
    });
    await assert.rejects(run(assert.fail, { timeoutMs: 0 }), UnreachableError);
  });
}

describe("the node decides", () => {
  const suite = (stage) => {
    sharedTests(stage, ["commit"]);
    if (stage.dialect === "postgres") renewalTests(stage);

    if (stage.dialect === "mysql") {
      test("a connection gets the quick begin while it is set up", async (t) => {
        const { orm: pool, close } = openPool(stage);
        t.after(close);
        const noteBegins = inLease(({ session, quick_begin }) => {
          session.begin.unshift("SET @sent = concat(@sent, 'F')");
          quick_begin.unshift("SET @sent = concat(@sent, 'q')");
        });
        if (!JSON.stringify(await pool.query("SELECT version()")).includes("MariaDB")) {
          return t.skip("only the leases of MariaDB have one");
        }
        const { run } = leasingClient(stage, (text, verb) =>
          noteBegins(text, verb).replace(/"usable_ms":\d+/, '"usable_ms":60000'),
        );
        const sent = [];
        for (const [id, reset] of ["", "", ", @handfast_ready = NULL", ""].entries()) {
          await pool.query(`SET @sent = ''${reset}`);
          await run(async (tx) => put(await tx.join("db", pool), id));
          sent.push((await pool.query("SELECT @sent AS sent"))[0][0].sent);
        }
        assert.deepEqual(sent, ["F", "q", "qF", "F"]);
        assert.deepEqual(await stage.ids(), [0, 1, 2, 3]);
      });
    }

    test("concurrent joins and a delivery commit together", async () => {
      const { run } = leasingClient(stage);
      const { transaction } = await run((tx) => {
        const write = async (id) => put(await tx.join("db", stage.db.pool, `s${id}`), id);
        const tell = () => tx.deliver("tell", "shop", { do: "POST /tell" });
        return Promise.all([write(1).then(tell), write(2), write(3)]);
      });
      assert.deepEqual([transaction.branches.length, await stage.ids()], [4, [1, 2, 3]]);
    });

    test("a reservation's service can use the block's pool", async (t) => {
      const { orm: pool, close } = openPool(stage);
      t.after(close);
      const hf = new Handfast(stage.node.url, {
        async fetch(url, init) {
          if (url.endsWith(":commit")) await pool.query("SELECT 1");
          return fetch(url, init);
        },
      });
      await hf.transaction(undefined, async (tx) => {
        await put(await tx.join("db", pool), 1);
        await tx.reserve("r", "shop", { try: "POST /a", confirm: "PUT /a", cancel: "PUT /b" });
      });
      assert.deepEqual(await stage.ids(), [1]);
    });

    test("a called service joins with headers that were taken before the node knew", async (t) => {
      const { hf, run } = leasingClient(stage);
      const service = await serve((request, response) => {
        hf.join(request.headers, async (tx) => put(await tx.join("db", stage.db.pool), 2)).then(
          ({ headers }) => response.writeHead(200, headers).end(),
          () => response.writeHead(500).end(),
        );
      });
      t.after(service.close);
      await run(async (tx) => {
        await put(await tx.join("db", stage.db.pool), 1);
        tx.joined(await fetch(service.url, { headers: tx.headers() }));
      });
      assert.deepEqual(await stage.ids(), [1, 2]);
    });
  };
  onEachDatabase(suite, { "resources.db.session_leases": true });
});

describe("the database decides", () => {
  const suite = (stage) => {
    sharedTests(stage, []);
    const both = async (tx) => {
      await put(await tx.join("db", stage.db.pool), 1);
      await put(await tx.join("db", stage.db.pool, "second"), 2);
    };

    test("a second session commits after the first", async () => {
      const { run, requests } = leasingClient(stage);
      await run(both);
      assert.deepEqual([requests(), await stage.ids()], [[], [1, 2]]);
    });

    test("after an error that may follow the commit, the node finds the outcome", async () => {
      const failsLast = inLease(({ decide }) => decide.push("SELECT no_such_column"));
      const { run } = leasingClient(stage, failsLast);
      await run(both);
      assert.deepEqual(await stage.ids(), [1, 2]);
    });

    test("a failed decision is unknown, unless the node tells the abort", async () => {
      const failsFirst = inLease(({ decide }) => decide.unshift("SELECT no_such_column"));
      const told = leasingClient(stage, failsFirst);
      await assert.rejects(told.run(both), (error) => {
        return error instanceof AbortedError && /no_such_column/.test(error.cause.message);
      });
      const untold = leasingClient(stage, (text, verb) =>
        verb === "commit" && text.includes("-8f45-") ? "{}" : failsFirst(text, verb),
      );
      await assert.rejects(untold.run(both), UnknownError);
      // These wait for the rows of the aborted blocks.
      for (const id of [1, 2]) await put(stage.db.pool, id);
    });

    if (stage.dialect === "postgres") {
      test("a deferred constraint aborts, and the lease stays", async () => {
        await stage.db.rows("CREATE TABLE once (id integer UNIQUE DEFERRABLE INITIALLY DEFERRED)");
        const { run, requests } = leasingClient(stage);
        const failing = run(async (tx) => {
          await (await tx.join("db", stage.db.pool)).query("INSERT INTO once VALUES (1), (1)");
        });
        await assert.rejects(failing, (e) => e instanceof AbortedError && e.cause.code === "23505");
        assert.deepEqual(requests(), ["abort"]);
        await run(both);
        assert.deepEqual(requests(), []);
      });

      test("so does the error of a deferred trigger", async () => {
        await stage.db.rows(`CREATE TABLE never (id integer);
          CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no'; END$$;
          CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON never INITIALLY DEFERRED
          FOR EACH ROW EXECUTE FUNCTION refuse()`);
        const { run, requests } = leasingClient(stage);
        const failing = run(async (tx) => {
          await (await tx.join("db", stage.db.pool)).query("INSERT INTO never VALUES (1)");
        });
        await assert.rejects(failing, (e) => e instanceof AbortedError && e.cause.code === "P0001");
        assert.deepEqual(requests(), ["abort"]);
      });
    }

    test("a process reports its last commit before it ends", async () => {
      const program = `
        import { Handfast } from "handfast";
        import mysql2 from "mysql2/promise";
        import pg from "pg";
        const [node, url] = process.argv.slice(1);
        const pool = /^mysql/.test(url) ? mysql2.createPool(url) : new pg.Pool({ connectionString: url });
        const hf = new Handfast(node, {
          fetch: (to, init) => (/report$/.test(to) && console.log(init.body), fetch(to, init)),
        });
        await hf.transaction(undefined, (tx) => tx.join("db", pool));
        await pool.end();`;
      const args = ["--input-type=module", "-e", program, stage.node.url, stage.db.url];
      const cwd = new URL(".", import.meta.url);
      const { stdout } = await promisify(execFile)(process.execPath, args, { cwd });
      assert.deepEqual(JSON.parse(stdout.split("\n")[0]).decided, { db: [1000] });
    });
  };
  onEachDatabase(suite, { "resources.db.may_decide": true });
});
