import assert from "node:assert/strict";
import { type IncomingMessage, request as httpRequest } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { after, before, describe, test } from "node:test";
import { inspect } from "node:util";

import axios from "axios";
import express from "express";

import { joining } from "../src/express.js";
import {
  type CalledTransaction,
  type Connection,
  Handfast,
  JoinRefused,
  type Transaction,
} from "../src/index.js";
import { type TestNode, startNode } from "../src/testing.js";
import * as web from "../src/web.js";
import { gate, listener } from "./service/support.js";
import { needsMysql, needsPostgres, newMysql, newPostgres } from "./support/databases.js";
import { type TestServer, serve, until } from "./support/http.js";
import { echoService } from "./support/service.js";

type Work = (tx: CalledTransaction) => Promise<unknown>;

const TABLE = "CREATE TABLE item (id integer PRIMARY KEY)";
const put = (db: Connection, id: number) => db.query(`INSERT INTO item VALUES (${id})`);

describe("joins", { skip: needsPostgres.skip || needsMysql.skip }, () => {
  let orders: Awaited<ReturnType<typeof newMysql>>;
  let ledger: Awaited<ReturnType<typeof newPostgres>>;
  let mailer: Awaited<ReturnType<typeof echoService>>;
  let node: TestNode;
  let hf: Handfast;
  const servers = {} as Record<"express" | "web", TestServer>;
  const app = express();
  const works: Work[] = [];

  before(async () => {
    [orders, ledger, mailer] = await Promise.all([newMysql(), newPostgres(), echoService()]);
    for (const db of [orders, ledger]) await db.rows(TABLE);
    await ledger.rows("CREATE TABLE late (id integer UNIQUE DEFERRABLE INITIALLY DEFERRED)");
    const resources = { orders: orders.url, ledger: ledger.url, mailer: mailer.resource };
    node = await startNode({ resources });
    hf = node.client;
    // A work that returns a number chooses the status.
    const statusOf = async (tx: CalledTransaction, index: unknown) => {
      const result = await works[Number(index)]!(tx);
      return typeof result === "number" ? result : 200;
    };
    app.set("env", "test").post(
      "/works/:index",
      joining(hf, async (tx, request: express.Request, response: express.Response) => {
        response.status(await statusOf(tx, request.params.index)).json({ gid: tx.gid });
      }),
    );
    const handler = web.joining(hf, async (tx, { url }) =>
      Response.json({ gid: tx.gid }, { status: await statusOf(tx, url.split("/").at(-1)) }),
    );
    servers.express = await serve(app);
    servers.web = await serve(listener(handler));
  });
  after(async () => {
    await Promise.all([node.stop(), mailer.close(), servers.express.close(), servers.web.close()]);
    await Promise.all([orders.drop(), ledger.drop()]);
  });

  let lastId = 0;
  const newId = () => (lastId += 1);
  const stored = (id: number) =>
    Promise.all(
      [orders, ledger].map(
        async (db) => (await db.rows(`SELECT 1 FROM item WHERE id = ${id}`)).length,
      ),
    );
  const debit = (id: number) => async (tx: CalledTransaction) =>
    put(await tx.join("ledger", ledger.pool), id);
  const post = (url: string, headers: Record<string, string>) =>
    fetch(url, { method: "POST", headers });
  /** Stores an order, and then runs `block`. */
  const order = <T>(id: number, block: (tx: Transaction, db: Connection) => Promise<T>) =>
    hf.transaction(undefined, async (tx) => {
      const db = await tx.join("orders", orders.pool);
      await put(db, id);
      return block(tx, db);
    });
  const route = (work: Work, kind: keyof typeof servers = "express") =>
    `${servers[kind].url}/works/${works.push(work) - 1}`;
  const codeOf = async (response: Response) => [
    response.status,
    ((await response.json()) as { code: string }).code,
  ];

  for (const kind of ["express", "web"] as const) {
    test(`${kind}: three services commit together, and the trace continues`, async () => {
      const [id, traceparent] = [newId(), `00-${"a".repeat(32)}-${"b".repeat(16)}-01`];
      const third = route(debit(id), kind);
      const second = route(async (tx) => {
        const methods = ["deliver", "gid", "headers", "join", "joined", "startSaga"];
        assert.deepEqual(Object.keys(tx).sort(), methods);
        await tx.deliver("tell", "mailer", { do: "POST /tell" });
        const headers = tx.headers();
        assert.equal(headers.traceparent, traceparent);
        tx.joined(await post(third, headers));
      }, kind);
      const block = async (tx: Transaction) => {
        await put(await tx.join("orders", orders.pool), id);
        const response = tx.joined(await post(second, tx.headers()));
        assert.deepEqual(await response.json(), { gid: tx.gid });
        return response.headers.get("handfast-joined");
      };
      const done = await hf.transaction(undefined, block, { traceparent });
      assert.equal(done.value, "call1:tell, call1.1:ledger");
      assert.deepEqual(await stored(id), [1, 1]);
      await until(() => mailer.paths(done.gid).includes("/tell"));
    });

    test(`${kind}: a refusal, an error or a failed prepare aborts`, async () => {
      const twice = "INSERT INTO late VALUES (1), (1)";
      const ends: [number, () => unknown][] = [
        [422, () => 422],
        [500, () => assert.fail("no credit")],
        [500, () => ledger.pool.query(twice)],
      ];
      for (const [status, end] of ends) {
        const id = newId();
        const url = route((tx) => debit(id)(tx).then(end), kind);
        const failing = order(id, async (tx) => {
          const response = tx.joined(await post(url, tx.headers()));
          const seen = [response.status, response.headers.get("handfast-joined")];
          assert.deepEqual(seen, [status, null]);
        });
        await assert.rejects(failing, { name: "AbortedError", code: "caller_abort" });
        assert.deepEqual(await stored(id), [0, 0]);
      }
    });

    test(`${kind}: a repeated, late or forged call does nothing, even if caught`, async () => {
      const ids: number[] = [];
      const url = route(async (tx) => {
        ids.push(newId());
        await tx.join("ledger", ledger.pool).catch(() => null);
        await put(ledger.pool, lastId).catch(() => null);
        // One refused run claims success, and the others an error of their own.
        return ids.length <= 2 ? 200 : 503;
      }, kind);
      const { value: late } = await order(newId(), async (tx) => {
        const headers = tx.headers();
        tx.joined(await post(url, headers));
        assert.deepEqual(await codeOf(await post(url, headers)), [409, "repeated_call"]);
        const forged = { "handfast-join": `${tx.gid}/${"0".repeat(32)}/call9` };
        assert.deepEqual(await codeOf(await post(url, forged)), [403, "bad_ticket"]);
        return { "handfast-join": `${headers["handfast-join"]}0` };
      });
      assert.deepEqual(await codeOf(await post(url, late!)), [409, "late_call"]);
      for (const headers of [{}, { "handfast-join": "a/b" }] as Record<string, string>[]) {
        assert.deepEqual(await codeOf(await post(url, headers)), [400, "bad_call"]);
      }
      const rows = await Promise.all(ids.map(async (id) => (await stored(id))[1]));
      assert.deepEqual(rows, [1, 0, 0, 0]);
    });
  }

  test("a refusal counts neither for a lost call nor for its own lost repeat", async () => {
    const [busy, id] = [route(() => Promise.resolve(429)), newId()];
    const hidesCall = async (tx: Transaction) => {
      const [, second] = [tx.headers(), tx.headers()];
      for (const url of [busy, route(debit(id))]) tx.joined(await post(url, second));
    };
    const hidesRepeat = async (tx: Transaction) => {
      const headers = tx.headers();
      tx.joined(await post(busy, headers));
      await post(`${servers.express.url}/hang-up`, headers).catch(() => null);
    };
    app.post("/hang-up", (request) => void request.socket.destroy());
    for (const block of [hidesCall, hidesRepeat]) {
      await assert.rejects(order(id, block), { name: "AbortedError", message: /`call1`/ });
      assert.deepEqual(await stored(id), [0, 0]);
    }
  });

  test("in Express, an error status after the first bytes aborts", async () => {
    const id = newId();
    app.post(
      "/breaks/:how",
      joining(hf, async (tx, request: express.Request, response: express.Response) => {
        response.write("a");
        await debit(id)(tx);
        response[request.params.how as "status" | "writeHead"](422).end();
      }),
    );
    for (const how of ["status", "writeHead"]) {
      const url = `${servers.express.url}/breaks/${how}`;
      const failing = order(id, async (tx) => tx.joined(await post(url, tx.headers())));
      await assert.rejects(failing, { name: "AbortedError" });
      assert.deepEqual(await stored(id), [0, 0]);
    }
  });

  test("in Express, work after the response counts, and so does its error", async () => {
    app.post(
      "/early/:id",
      joining(hf, async (tx, request: express.Request, response: express.Response) => {
        response.set("x-early", "yes").json({});
        await debit(Number(request.params.id))(tx);
        assert.equal(request.query.fails, undefined);
      }),
    );
    const [first, second] = [newId(), newId()];
    const call = (path: string) => async (tx: Transaction) => {
      const response = tx.joined(await post(`${servers.express.url}/early/${path}`, tx.headers()));
      assert.equal(response.headers.has("x-early"), response.ok);
      if (!response.ok) throw new Error(`status ${response.status}`);
    };
    await order(first, call(`${first}`));
    await assert.rejects(order(second, call(`${second}?fails`)), /status 500/);
    assert.deepEqual([...(await stored(first)), ...(await stored(second))], [1, 1, 0, 0]);
  });

  test("`joined` reads the responses of axios and node:http, and bare headers", async () => {
    const clients = [
      (url, headers) => axios.post(url, null, { headers, proxy: false }),
      async (url, headers) => (await axios.post(url, null, { headers, proxy: false })).headers,
      async (url, headers) => (await post(url, headers)).headers,
      (url, headers) =>
        new Promise<IncomingMessage>((resolve) =>
          httpRequest(url, { method: "POST", headers }, (got) => resolve(got.resume())).end(),
        ),
    ] satisfies ((url: string, headers: Record<string, string>) => Promise<object>)[];
    for (const client of clients) {
      const id = newId();
      await order(id, async (tx) => tx.joined(await client(route(debit(id)), tx.headers())));
      assert.deepEqual(await stored(id), [1, 1]);
    }
  });

  test("a call that the block cannot account for aborts", async () => {
    type Block = (url: string, tx: Transaction, db: Connection) => Promise<unknown>;
    const cases: [RegExp, Block][] = [
      [/never `tx.joined\(\)`/, (url, tx) => post(url, tx.headers())],
      [/await the response/, async (_, tx) => tx.joined(Promise.resolve())],
      [
        /lacks `Handfast-Joined`/,
        async (_, tx) => {
          const response = await post(mailer.url, tx.headers());
          assert.throws(() => tx.joined(response));
        },
      ],
      [
        /only an abort undoes it/,
        async (url, tx, db) => {
          const headers = tx.headers();
          await db.query("SAVEPOINT s");
          tx.joined(await post(url, headers));
          await db.query("ROLLBACK TO SAVEPOINT s");
        },
      ],
    ];
    for (const [why, block] of cases) {
      const id = newId();
      await assert.rejects(
        order(id, (tx, db) => block(route(debit(id)), tx, db)),
        why,
      );
      assert.deepEqual(await stored(id), [0, 0]);
    }
  });

  test("a call that times out, still runs or is redirected aborts beside one that joins", async () => {
    const [arrived, redirects] = [{ now: gate() }, route(() => Promise.resolve(307))];
    await using silent = await serve(() => arrived.now.open());
    const calls: ((tx: Transaction) => Promise<unknown>)[] = [
      async (tx) => {
        const timeout = new AbortController();
        void arrived.now.opened.then(() => timeout.abort());
        tx.joined(await fetch(silent.url, { headers: tx.headers(), signal: timeout.signal }));
      },
      (tx) => Promise.race([post(silent.url, tx.headers()).then(tx.joined), arrived.now.opened]),
      async (tx) => tx.joined(await post(redirects, tx.headers())),
    ];
    for (const call of calls) {
      const id = newId();
      arrived.now = gate();
      const failing = order(id, (tx) =>
        Promise.allSettled([post(route(debit(id)), tx.headers()).then(tx.joined), call(tx)]),
      );
      await assert.rejects(failing, { name: "AbortedError", message: /`call2`/ });
      assert.deepEqual(await stored(id), [0, 0]);
    }
  });

  test("the GET after a redirect does not count for its POST", async () => {
    app.post("/moved", (_, response) => response.redirect("/list"));
    app.get("/list", (_, response) => response.set("handfast-joined", "none").end());
    const url = `${servers.express.url}/moved`;
    const viaAxios = (_: string, headers: object) => axios.post(url, {}, { headers, proxy: false });
    for (const client of [post, viaAxios]) {
      const failing = order(newId(), async (tx) => tx.joined(await client(url, tx.headers())));
      await assert.rejects(failing, { name: "AbortedError", message: /into a GET/ });
    }
  });

  test("two responses without branches to one call do not count for another", async () => {
    await using hangsUp = await serve((request) => request.destroy());
    const busy = route(() => Promise.resolve(429));
    const options = { proxy: false as const, validateStatus: null };
    const clients = [
      post,
      (url: string, headers: Record<string, string>) =>
        axios.post(url, {}, { ...options, headers }),
    ];
    for (const client of clients) {
      const failing = order(newId(), async (tx) => {
        await client(hangsUp.url, tx.headers()).catch(() => null);
        const headers = tx.headers();
        tx.joined(await client(busy, headers));
        tx.joined(await client(busy, headers));
      });
      await assert.rejects(failing, { name: "AbortedError", message: /`call1`/ });
    }
  });

  test("in Express, a thrown 4xx without branches leaves the transaction open", async () => {
    const [id, error] = [newId(), Object.assign(new Error("no such account"), { status: 404 })];
    await order(id, async (tx) =>
      tx.joined(
        await post(
          route(() => Promise.reject(error)),
          tx.headers(),
        ),
      ),
    );
    assert.deepEqual(await stored(id), [1, 0]);
  });

  test("writes in a streamed body, after its end, or not awaited are in the transaction", async () => {
    async function* body(tx: CalledTransaction, id: number) {
      yield Buffer.from("[");
      await debit(id)(tx);
      yield Buffer.from("]");
    }
    type Handler = (tx: CalledTransaction, id: number, response: express.Response) => unknown;
    const handlers: Handler[] = [
      (tx, id, response) => pipeline(Readable.from(body(tx, id)), response),
      async (tx, id, response) => {
        await tx.join("ledger", ledger.pool);
        response.on("finish", () => void put(ledger.pool, id)).end();
      },
      (tx, id, response) => {
        void tx
          .join("ledger", ledger.pool)
          .then((db) => db.query("SELECT 1").then(() => put(db, id)));
        response.end();
      },
    ];
    const idOf = (url: string) => Number(url.split("/").at(-1));
    const urls = handlers.map((handler, at) => {
      const path = `/streams/${at}`;
      app.post(
        `${path}/:id`,
        joining(hf, (tx, request: express.Request, response: express.Response) =>
          handler(tx, idOf(request.url), response),
        ),
      );
      return servers.express.url + path;
    });
    await using streaming = await serve(
      listener(web.joining(hf, (tx, { url }) => new Response(body(tx, idOf(url))))),
    );
    for (const url of [...urls, streaming.url]) {
      const id = newId();
      const call = async (tx: Transaction) =>
        assert.ok(tx.joined(await post(`${url}/${id}`, tx.headers())).ok);
      await assert.rejects(
        order(id, (tx) => call(tx).then(() => assert.fail("no credit"))),
        /no credit/,
      );
      assert.deepEqual(await stored(id), [0, 0]);
      await order(id, call);
      assert.deepEqual(await stored(id), [1, 1]);
    }
  });

  test("work after the response aborts the transaction, even if its error is caught", async () => {
    for (const joinsFirst of [true, false]) {
      const [id, responded] = [newId(), gate()];
      const url = route(async (tx) => {
        if (joinsFirst) await tx.join("ledger", ledger.pool);
        const work = () => (joinsFirst ? put(ledger.pool, id) : debit(id)(tx));
        responded.opened.then(work).catch(() => null);
      });
      const failing = order(id, async (tx) => {
        tx.joined(await post(url, tx.headers()));
        responded.open();
        await hf.wait(tx.gid, { timeoutMs: 30_000 });
      });
      await assert.rejects(failing, /went on working after its response/);
      assert.deepEqual(await stored(id), [0, 0]);
    }
  });

  test("a savepoint drops the deliveries of its own task, and never those of another", async () => {
    const tell = (tx: Transaction) => tx.deliver("tell", "mailer", { do: "POST /tell" });
    const helper = async (db: Connection) => {
      await db.query("SELECT 1");
      await db.query("SAVEPOINT s");
    };
    for (const pool of ["orders", "ledger"] as const) {
      for (const begin of [(db: Connection) => db.query("SAVEPOINT s"), helper]) {
        const run = (isBeside: boolean) =>
          hf.transaction(undefined, async (tx) => {
            const [db, begun, told] = [
              await tx.join(pool, { orders, ledger }[pool].pool),
              gate(),
              gate(),
            ];
            const holder = async () => {
              await begin(db);
              begun.open();
              await told.opened;
              if (!isBeside) await Promise.all([tell(tx)]);
              await db.query("ROLLBACK TO SAVEPOINT s");
            };
            const other = async () => {
              await begun.opened;
              if (isBeside) await tell(tx);
              told.open();
            };
            await Promise.all([holder(), other()]);
          });
        assert.deepEqual(
          (await run(false)).transaction?.branches?.map(({ name }) => name),
          [pool],
        );
        await assert.rejects(run(true), /would be lost/);
      }
    }
  });

  test("a plain block joins without reading the transaction, and hides the ticket", async () => {
    const [id, requests] = [newId(), [] as unknown[]];
    const callee = new Handfast(node.url, {
      // The first request arrives, but the node seems unsure of it.
      async fetch(url, init) {
        const response = await fetch(url, init);
        const isFirst = requests.push(init?.method) === 1;
        return isFirst ? new Response(await response.text(), { status: 202 }) : response;
      },
    });
    const shown: unknown[] = [];
    const done = await order(id, async (tx) => {
      const headers = tx.headers();
      tx.joined((await callee.join(headers, debit(id))).headers);
      const repeated = await callee.join(headers, debit(id)).catch((error: unknown) => error);
      assert.ok(repeated instanceof JoinRefused);
      shown.push(tx, repeated);
      return headers["handfast-join"]!.split("/")[1]!;
    });
    assert.deepEqual(requests, ["POST", "POST", "POST"]);
    assert.deepEqual(await stored(id), [1, 1]);
    const text = inspect([...shown, done.transaction], { depth: null, showHidden: true });
    assert.ok(!text.includes(done.value!));
  });

  test("a serialization failure in a called service makes the caller try again", async () => {
    const id = newId();
    const conflict = "DO $$ BEGIN RAISE serialization_failure; END $$";
    const url = route(async (tx) => {
      await debit(id)(tx);
      // The handler hides the driver's error behind a status.
      return tx.gid === "called" ? ledger.pool.query(conflict).catch(() => 503) : 200;
    });
    const done = await hf.retry("called", async (tx) => {
      assert.ok(tx.joined(await post(url, tx.headers())).ok);
    });
    assert.deepEqual([done.gid, await stored(id)], ["called:try2", [0, 1]]);
  });
});
