// Processes, listeners and requests, for the real issuers and for their replay.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";

import { until } from "../test/support/program.js";

const START_WITHIN_MS = 300_000;
const LOG_CHARACTERS_MAX = 8000;

/** A directory that is removed when this process ends. */
export function temporaryDirectory() {
  const directory = mkdtempSync(join(tmpdir(), "handfast-issuers-"));
  process.on("exit", () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
  return directory;
}

/** Writes `ca.crt`, as in a pod, and `server.crt` and `server.key` for 127.0.0.1. */
export function makeCertificates(directory) {
  const make = (name, more) => {
    const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`;
    const line = `req -x509 -days 2 -subj /CN=${name} ${key} -out ${name}.crt ${more}`;
    execFileSync("openssl", line.trim().split(" "), { cwd: directory, stdio: "pipe" });
  };
  make("ca", "");
  const extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false";
  make("server", `-CA ca.crt -CAkey ca.key ${extensions}`);
  const read = (name) => readFileSync(join(directory, name));
  return { ca: read("ca.crt"), cert: read("server.crt"), key: read("server.key") };
}

/** Serves `respond(request, body)`, which returns `{ status, type, body, location }`. */
export async function listen(respond, certificates) {
  const options = { maxHeaderSize: 1 << 20, ...certificates };
  const server = (certificates ? https : http).createServer(options, async (request, response) => {
    const { status, type, body, location } = respond(request, await text(request));
    response.writeHead(status, {
      ...(type && { "content-type": type }),
      ...(location && { location }),
    });
    response.end(typeof body === "string" ? body : JSON.stringify(body));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `${certificates ? "https" : "http"}://127.0.0.1:${server.address().port}`;
  return { url, stop: () => server.close().closeAllConnections() };
}

/** Ports for programs that must know their own addresses before they start. */
export async function freePorts(count) {
  const servers = await Promise.all(Array.from({ length: count }, () => listen()));
  for (const server of servers) server.stop();
  return servers.map(({ url }) => new URL(url).port);
}

/** Starts a server without the developer's proxy or settings, and waits until `isReady()`. */
export async function startServer(program, args, { directory, env, isReady }) {
  const { PATH, JAVA_HOME } = process.env;
  const options = { cwd: directory, env: { PATH, JAVA_HOME, HOME: directory, ...env } };
  // In a process group of its own, because Keycloak's script stays the parent of its server.
  const child = spawn(program, args, { ...options, detached: true });
  let [log, hasEnded] = ["", false];
  const stop = () => {
    if (!hasEnded && child.pid) process.kill(-child.pid, "SIGKILL");
    hasEnded = true;
  };
  process.prependListener("exit", stop);
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));
  for (const output of [child.stdout, child.stderr]) {
    output.on("data", (chunk) => (log = (log + chunk).slice(-LOG_CHARACTERS_MAX)));
  }
  child.on("error", (error) => (log += error)).on("close", () => (hasEnded = true));
  try {
    const isSettled = async () => hasEnded || (await isReady().catch(() => false));
    await until(`${program} is ready`, isSettled, START_WITHIN_MS);
    if (hasEnded) throw new Error(`${program} has ended`);
  } catch (cause) {
    stop();
    throw new Error(`${cause.message}:\n${log}`, { cause });
  }
  return { stop };
}

/** Sends a request, and follows no redirect. Unlike `fetch`, it takes a `ca` and adds no header. */
export async function send(url, { method = "GET", headers, token, json, form, body, ca } = {}) {
  const request = (url.startsWith("https:") ? https : http).request(url, {
    method,
    ca,
    agent: false,
    headers: {
      ...(token && { authorization: `Bearer ${token}` }),
      ...(json && { "content-type": "application/json" }),
      ...(form && { "content-type": "application/x-www-form-urlencoded" }),
      ...headers,
    },
  });
  request.end(body ?? (form ? String(new URLSearchParams(form)) : JSON.stringify(json)));
  const [response] = await once(request, "response");
  const [type, content] = [response.headers["content-type"], await text(response)];
  return {
    status: response.statusCode,
    type,
    body: /json/.test(type) ? JSON.parse(content) : content,
    location: response.headers.location,
    cookies: (response.headers["set-cookie"] ?? []).map((cookie) => cookie.split(";")[0]),
  };
}

/** As `send`, but throws unless the status is a success or a redirect. */
export async function succeed(url, options) {
  const response = await send(url, options);
  if (response.status < 400) return response;
  throw new Error(`${url} answered ${response.status}: ${JSON.stringify(response.body)}`);
}
