// A node with tokens of each role, two shards and four services.

import { rmSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { Program, until } from "./program.js";
import { Service } from "./service.js";

export const TOKENS = {
  read: "test-token-that-may-read",
  write: "test-token-that-may-write",
  operate: "test-token-that-may-operate",
};
const TOKEN_NAMES = { read: "viewer", write: "shop", operate: "on-call" };

/** Text that runs a script or makes an element if a page takes it for HTML. */
export const MARKUP = `<img src=x onerror="window.injected=1" data-injected>&amp;'`;

export class Stage {
  /** `stock`, `payments`, `shipping` and `mail`. */
  services = {};
  /** `bank-a` and `bank-b`. */
  shards = {};
  nodes = [];
  /** The node that `api` asks. */
  node;
  #directory;
  #options;
  #stopped = new AbortController();
  #remove = () => rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });

  get url() {
    return this.node.url;
  }

  /** Options: `settings` of the node; `tokens: false`; `dev`; `store`, a PostgreSQL's address. */
  async start(options = {}) {
    this.#options = options;
    this.#directory = await mkdtemp(join(tmpdir(), "handfast-console-"));
    for (const name of ["stock", "payments", "shipping", "mail"]) {
      this.services[name] = await new Service().start();
    }
    for (const name of ["bank-a", "bank-b"]) {
      const args = ["shard", "--name", name, "--data-dir", join(this.#directory, name)];
      this.shards[name] = await new Program(args).start();
    }
    this.node = await this.addNode();
    process.on("exit", this.#remove);
    await this.node.ready();
    return this;
  }

  /** Starts a node. With a `store`, each further one is a standby. */
  async addNode() {
    const { store, dev, tokens = true } = this.#options;
    const settings = { recovery_interval_ms: 500, cluster: "shop", ...this.#options.settings };
    const env = {};
    for (const [name, { url }] of Object.entries(this.services)) {
      settings[`resources.${name}.url`] = `service+${url}`;
      settings[`resources.${name}.health_path`] = "/health";
    }
    for (const [name, { url }] of Object.entries(this.shards)) {
      settings[`resources.${name}.url`] = url;
    }
    for (const [role, name] of tokens ? Object.entries(TOKEN_NAMES) : []) {
      settings[`auth.tokens.${name}.role`] = role;
      settings[`auth.tokens.${name}.token_env`] = `TOKEN_${role}`;
      env[`TOKEN_${role}`] = TOKENS[role];
    }
    if (store) settings.node_name = `node-${this.nodes.length + 1}`;
    const place = store ? ["--store", store] : ["--data-dir", join(this.#directory, "node")];
    const sets = Object.entries(settings).flatMap(([key, value]) => ["--set", `${key}=${value}`]);
    const node = new Program(["serve", ...(dev ? ["--dev"] : []), ...place, ...sets], env);
    this.nodes.push(node);
    return node.start();
  }

  /** Sends "METHOD /path" with the role `operate`, and returns `{ status, body }`. */
  async send(line, body, traceId) {
    const [method, path] = line.split(" ");
    const response = await fetch(this.url + path, {
      method,
      headers: {
        authorization: `Bearer ${TOKENS.operate}`,
        "content-type": "application/json",
        ...(traceId && { traceparent: `00-${traceId}-00f067aa0ba902b7-01` }),
      },
      body: body && JSON.stringify(body),
      signal: AbortSignal.any([this.#stopped.signal]),
    });
    const text = await response.text();
    return { status: response.status, body: text ? JSON.parse(text) : undefined };
  }

  /** Like `send`, but returns the body. Throws unless it is a success or an aborted transaction. */
  async api(line, request, traceId) {
    const { status, body } = await this.send(line, request, traceId);
    if (status < 300 || body?.transaction) return body;
    throw new Error(`${line}: ${status} ${JSON.stringify(body)}`);
  }

  /** Waits until the list with this `state` (also `stuck` or `held`) has the transaction. */
  async reaches(gid, state) {
    const list = `GET /v1/transactions?state=${state}&prefix=${encodeURIComponent(gid)}`;
    const there = async () => (await this.api(list)).transactions.some((one) => one.gid === gid);
    await until(`${gid} is ${state}`, there);
  }

  /** Does `work` again and again until the stage stops, also across a restart of the node. */
  keep(work, pauseMs) {
    const again = async () => {
      if (this.#stopped.signal.aborted) return;
      await work().catch(() => {});
      setTimeout(again, pauseMs).unref();
    };
    void again();
  }

  async stop() {
    this.#stopped.abort();
    await Promise.all([...this.nodes, ...Object.values(this.shards)].map((one) => one.kill()));
    await Promise.all(Object.values(this.services).map((one) => one.stop()));
    process.off("exit", this.#remove);
    if (this.#directory) this.#remove();
  }
}
