// A balancer offers HTTP/2, and `fetch` takes it.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { type Http2ServerRequest, type Http2ServerResponse, createSecureServer } from "node:http2";
import type { AddressInfo, Socket } from "node:net";
import { test } from "node:test";
import { setDefaultCACertificates } from "node:tls";

import { Handfast } from "../src/index.js";
import { startNode } from "../src/testing.js";

const MAKE_CERTIFICATE =
  "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -days 1 " +
  "-subj /CN=balancer -addext subjectAltName=IP:127.0.0.1";
/** The key, and then the certificate. */
const pem = execFileSync("openssl", MAKE_CERTIFICATE.split(" "), { stdio: "pipe" }).toString();
setDefaultCACertificates([pem.slice(pem.indexOf("-----BEGIN CERTIFICATE"))]);

async function balancer(
  listener: (request: Http2ServerRequest, response: Http2ServerResponse) => void,
): Promise<{ url: string } & Disposable> {
  const server = createSecureServer({ key: pem, cert: pem, allowHTTP1: true }, listener);
  const sockets: Socket[] = [];
  server.on("secureConnection", (socket: Socket) => sockets.push(socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

test("the client leaves a connection on which a request got no response", async () => {
  const givingUp = new AbortController();
  let deadPort: number | undefined;
  using server = await balancer(({ url, socket }, response) => {
    if (url !== "/unanswered") {
      response.end(JSON.stringify({ isOnDeadConnection: socket.remotePort === deadPort }));
      return;
    }
    deadPort = socket.remotePort;
    givingUp.abort();
  });
  const { transport } = new Handfast(server.url);
  await assert.rejects(transport.request("GET", "/unanswered", { signal: givingUp.signal }));
  assert.deepEqual(await transport.request("GET", "/next"), { isOnDeadConnection: false });
});

test("over HTTP/2, only a response with `Handfast-Joined` has joined", async () => {
  await using node = await startNode();
  const versions = new Set<string>();
  using server = await balancer(({ url, httpVersion }, response) => {
    versions.add(httpVersion);
    if (url === "/joins") response.setHeader("Handfast-Joined", "none");
    response.writeHead(url === "/joins" ? 429 : 502).end();
  });
  const callTwice = (repeatPath: string) =>
    node.client.transaction(undefined, async (tx) => {
      const request = { method: "POST", headers: tx.headers() };
      tx.joined(await fetch(`${server.url}/joins`, request));
      await fetch(server.url + repeatPath, request);
    });
  await callTwice("/joins");
  // The service may have done the repeat's work.
  await assert.rejects(callTwice("/lost"), { name: "AbortedError", message: /`call1`/ });
  assert.deepEqual([...versions], ["2.0"]);
});
