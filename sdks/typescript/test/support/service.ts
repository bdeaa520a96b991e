// A service that records its calls. It echoes the body, and refuses at /refuse.

import { text } from "node:stream/consumers";

import { serve } from "./http.js";

export async function echoService() {
  const calls: { gid: unknown; path: string | undefined; body: string }[] = [];
  const server = await serve(async (request, response) => {
    const body = await text(request);
    calls.push({ gid: request.headers["handfast-transaction"], path: request.url, body });
    response.writeHead(request.url === "/refuse" ? 422 : 200).end(body || "{}");
  });
  const of = (gid: string) => calls.filter((call) => call.gid === gid);
  const paths = (gid: string) => of(gid).map(({ path }) => path);
  return { ...server, resource: `service+${server.url}`, of, paths };
}
