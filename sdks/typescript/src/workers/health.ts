/** A worker's health check over HTTP, for probes such as those of Kubernetes. */

import { once } from "node:events";
import { createServer } from "node:http";

import { HandfastError, messageOf } from "../errors.js";

const PORT_MAX = 65_535;

/** Answers `/livez` and `/readyz`. It keeps no process alive. */
export class HealthServer {
  readonly #host: string;
  readonly #port: number;
  readonly #server = createServer().unref();

  /** @throws TypeError unless the address is `HOST:PORT`. */
  constructor(address: string, isLive: () => boolean, isReady: () => boolean) {
    const [, host, port] = /^([\w.-]+|\[.+\]):(\d+)$/.exec(address) ?? [];
    if (!host || Number(port) > PORT_MAX) {
      throw new TypeError('`healthAddress` must be HOST:PORT, such as "0.0.0.0:8081"');
    }
    this.#host = host.replaceAll(/[[\]]/g, "");
    this.#port = Number(port);
    const checks = new Map<unknown, () => boolean>([
      ["/livez", isLive],
      ["/readyz", isReady],
    ]);
    this.#server.on("request", ({ url }, response) => {
      const check = checks.get(url?.split("?")[0]);
      const status = check?.() ? 200 : 503;
      response.writeHead(check ? status : 404, { connection: "close" }).end();
    });
  }

  async listen(): Promise<void> {
    await once(this.#server.listen(this.#port, this.#host), "listening").catch((cause: unknown) => {
      const why = `\`healthAddress\` cannot be used (${messageOf(cause)})`;
      throw new HandfastError(`${why}: give each worker a free port of this machine`, { cause });
    });
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }
}
