// Servers on 127.0.0.1, and waiting for what has no event.

import { once } from "node:events";
import { type RequestListener, type Server, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

export interface TestServer extends AsyncDisposable {
  url: string;
  http: Server;
  close(): Promise<void>;
}

/** Serves a listener, such as an Express application, on a free port. */
export async function serve(listener: RequestListener): Promise<TestServer> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  const close = () =>
    new Promise<void>((resolve) => server.close(() => resolve()).closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { url, http: server, close, [Symbol.asyncDispose]: close };
}

/** Polls until the condition gives something truthy. */
export async function until<T>(condition: () => T | Promise<T>): Promise<NonNullable<T>> {
  const end = Date.now() + 30_000;
  for (let pause = 10; Date.now() < end; pause = Math.min(pause * 1.5, 200)) {
    const value = await condition();
    if (value) return value;
    await sleep(pause);
  }
  throw new Error(`never true: ${condition.toString()}`);
}
