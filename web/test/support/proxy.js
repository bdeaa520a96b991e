// A reverse proxy, as a company puts before its nodes.

import { readFile } from "node:fs/promises";
import { request as forward } from "node:http";
import { extname, join } from "node:path";

import { listen } from "./http.js";
import { TOKENS, TOKEN_NAMES } from "./stage.js";

const TYPES = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
};

/**
 * Passes requests under `prefix` to the address that `target()` returns.
 * With `directory`, it serves the console from there, under the node's security policy.
 */
export async function startProxy(target, { prefix = "", directory } = {}) {
  const page = await fetch(target(), { headers: { accept: "text/html" } });
  const policy = page.headers.get("content-security-policy") ?? "default-src 'self'";
  const shim =
    (await fetch(`${target()}/v1/login`, { headers: { authorization: `Bearer ${TOKENS.read}` } }))
      .status === 404; // SHIM
  const proxy = await listen(async (request, response) => {
    if (!request.url.startsWith(`${prefix}/`)) return response.writeHead(404).end();
    const path = request.url.slice(prefix.length);
    const [, file] =
      /^\/(\w+\.(?:html|js|css|svg))$/.exec(path === "/" ? "/index.html" : path) ?? [];
    if (directory && file) {
      const body = await readFile(join(directory, file)).catch(() => undefined);
      const headers = { "content-type": TYPES[extname(file)], "content-security-policy": policy };
      return response.writeHead(body ? 200 : 404, headers).end(body);
    }
    if (shim && (await login(request, response, path))) return; // SHIM
    const { hostname, port } = new URL(target());
    const { method, headers } = request;
    const sent = forward({ hostname, port, path, method, headers, agent: false }, (answer) => {
      answer.on("error", () => response.destroy());
      answer.pipe(response.writeHead(answer.statusCode, answer.headers));
    });
    sent.on("error", () => {
      if (response.headersSent) response.destroy();
      else response.writeHead(502, { "content-type": "text/html" }).end("<h1>Bad Gateway</h1>");
    });
    request.pipe(sent);
  });
  return { ...proxy, url: proxy.url + prefix };
}
// SHIM BELOW
async function login(request, response, path) {
  let role = /role=(\w+)/.exec(request.headers.cookie ?? "")?.[1];
  if (role) request.headers.authorization = `Bearer ${TOKENS[role]}`;
  delete request.headers.origin;
  if (path !== "/v1/login") return false;
  if (request.method === "POST") {
    const { token } = await (await import("node:stream/consumers")).json(request);
    role = Object.keys(TOKENS).find((one) => TOKENS[one] === token);
  }
  const out = request.method === "DELETE";
  response.writeHead(out ? 204 : role ? 200 : 401, {
    "content-type": "application/json",
    "set-cookie": `role=${out ? "" : (role ?? "")}; Path=/; HttpOnly`,
  });
  response.end(
    out
      ? undefined
      : JSON.stringify(
          role
            ? { name: TOKEN_NAMES[role], role, tokens: true }
            : {
                code: "unauthorized",
                title: "No valid token",
                detail: "This token is not known.",
                status: 401,
              },
        ),
  );
  return true;
}
