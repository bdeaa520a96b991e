// A reverse proxy, as a company puts before its nodes.

import { readFile } from "node:fs/promises";
import { request as forward } from "node:http";
import { extname, join } from "node:path";
import { gzipSync } from "node:zlib";

import { listen } from "./http.js";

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
  const policy = page.headers.get("content-security-policy");
  const proxy = await listen(async (request, response) => {
    if (!request.url.startsWith(`${prefix}/`)) return response.writeHead(404).end();
    const path = request.url.slice(prefix.length);
    const [, file] =
      /^\/(\w+\.(?:html|js|css|svg))$/.exec(path === "/" ? "/index.html" : path) ?? [];
    if (directory && file) {
      const body = await readFile(join(directory, file)).catch(() => undefined);
      const headers = { "content-type": TYPES[extname(file)], "content-security-policy": policy };
      if (!body) return response.writeHead(404).end();
      return response
        .writeHead(200, { ...headers, "content-encoding": "gzip" })
        .end(gzipSync(body));
    }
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
