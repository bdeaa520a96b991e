import { text } from "node:stream/consumers";

import { listen } from "./http.js";

/** A service that agrees to everything, except where a test says otherwise. */
export class Service {
  /** The last 1000 calls: `{ gid, line: "POST /x", body, status }`. */
  calls = [];
  url = "http://127.0.0.1:0";
  #rules = new Map();
  #server;
  #count = 1000;

  /** Answers calls whose "METHOD /path" begins with `start` so, until `mend`. */
  answer(start, status, body, headers = {}) {
    this.#rules.set(start, { status, body, headers });
  }

  mend(start) {
    this.#rules.delete(start);
  }

  async start() {
    const port = Number(new URL(this.url).port);
    const serve = (request, response) =>
      this.#serve(request, response).catch(() => response.destroy());
    this.#server = await listen(serve, port);
    this.url = this.#server.url;
    return this;
  }

  async stop() {
    await this.#server.close();
  }

  async #serve(request, response) {
    const line = `${request.method} ${request.url}`;
    const rule = [...this.#rules].find(([start]) => line.startsWith(start))?.[1];
    const { status = 200, body = { id: `r-${this.#count++}` }, headers } = rule ?? {};
    const gid = request.headers["handfast-transaction"];
    const call = { gid, line, body: await text(request), status };
    if (gid && this.calls.push(call) > 1000) this.calls.shift();
    const plain = typeof body === "string";
    response.writeHead(status, {
      "content-type": plain ? "text/html" : "application/json",
      ...headers,
    });
    response.end(plain ? body : JSON.stringify(body));
  }
}
