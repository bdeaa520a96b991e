// A worker's process, for tests that send it signals. Its function returns at a line of input.

import { once } from "node:events";
import { createServer } from "node:http";

import { type CancelledError, Handfast, saga } from "../../src/index.js";

const [url, name = ""] = process.argv.slice(2);
const workers = name.startsWith("short-") ? "short" : undefined;
const held = saga(name, { version: 1, workers }).external("a", {
  async do({ signal }) {
    console.log("began");
    await once(process.stdin, "data", { signal }).catch((error: unknown) => {
      console.log((signal.reason as CancelledError).reason);
      throw error;
    });
    return "child";
  },
});
if (name.startsWith("web-")) {
  const server = createServer().listen(0, "127.0.0.1");
  if (name === "web-closing") process.once("SIGTERM", () => server.close());
}
await new Handfast(url).worker(held, { onError: () => undefined }).run();
process.stdin.destroy();
