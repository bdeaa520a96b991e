import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";

import { startNode } from "../../src/testing.js";
import { idempotency } from "../../src/web.js";
import { serve } from "../support/http.js";

test("`handfast proxy` replays what the middleware has stored", async () => {
  await using node = await startNode();
  await using upstream = await serve((_, response) => response.end("ran again"));
  const args = ["proxy", "--json", "--listen", "127.0.0.1:0", "--upstream", upstream.url];
  args.push("--server", node.url, "--scope", "shared", "--admin", "127.0.0.1:0");
  args.push("--caller", "authorization,cookie");
  const proxy = spawn(process.env.HANDFAST_BINARY || "handfast", args, {
    env: { PATH: process.env.PATH },
  });
  const ended = once(proxy, "close");
  try {
    const url = await new Promise<string>((resolve, reject) => {
      ended.then(() => reject(new Error("the proxy has ended")), reject);
      for (const input of [proxy.stdout, proxy.stderr]) {
        createInterface({ input }).on("line", (line) => {
          const [, found] = /"the proxy listens".*"address":"([^"]+)"/.exec(line) ?? [];
          if (found) resolve(`http://${found}`);
        });
      }
    });
    const handler = idempotency(
      node.client,
      { service: "shared", caller: ["authorization", "cookie"] },
      () => new Response("first"),
    );
    const form = new FormData();
    form.set("file", new Blob(["a\nb"]));
    const json = '{"😀":[-1.50e3,0,null],"\\uffff":"é","a":9007199254740993}';
    const bodies = [new Blob([json], { type: "application/json" }), form, "text", ""];
    for (const [index, body] of bodies.entries()) {
      const headers = { "idempotency-key": `k/${index}`, authorization: "a", cookie: "z=1; b=2" };
      const request = () => new Request(`${url}/pay?x=%20`, { method: "POST", headers, body });
      await handler(request());
      assert.equal(await (await fetch(request())).text(), "first");
    }
  } finally {
    proxy.kill("SIGKILL");
    await ended;
  }
});
