/** Responses, as they are stored and replayed. */

import { isUtf8 } from "node:buffer";

import { splitPath } from "./fingerprint.js";
import { refuse } from "./refusal.js";
import { type Rule, segments } from "./rule.js";
import type { DoneKey, KeyEnd, StoredResponse } from "../wire.js";

/** The request was refused before it had an effect, or can succeed later or elsewhere. */
const RETRY = [
  308, 400, 401, 403, 405, 406, 408, 409, 411, 413, 414, 415, 421, 422, 423, 425, 426, 428, 429,
  431,
];
/** They belong to one connection or one moment. */
const NOT_STORED = new RegExp(
  "^((proxy-)?connection|keep-alive|te|trailer|transfer-encoding|upgrade|content-length|date|" +
    "proxy-authenticate)$",
);
const CREDENTIAL = new RegExp(
  "^(x-)?((access|amz-security|api|auth|csrf|id|refresh|session|subject|xsrf)-token|api-?key|" +
    "(proxy-)?(authentication-info|authorization)|(set-)?cookie)$",
);
/** The end of the year 9999, after which there are no HTTP dates. */
const LAST_DATE_MS = 253_402_300_799_000;

/** What a response says about the request for `path`. */
export function endOf(rule: Rule, path: string, { status, headers }: Response): KeyEnd {
  const mayRetry =
    RETRY.includes(status) || (status === 307 && isRespelt(path, headers.get("location")));
  if (rule.retry.includes(status) || (mayRetry && !rule.keep.includes(status))) return "retry";
  return status < 400 ? "done" : "failed";
}

/** Routers redirect to the same path with other slashes, case, scheme or host before any work. */
function isRespelt(path: string, location: string | null): boolean {
  if (location === null) return false;
  const [asked, to] = [splitPath(path), splitPath(location.replace(/^\w+:\/\/[^/?]*/, ""))];
  return asked[1] === to[1] && segments(asked[0]).join("/") === segments(to[0]).join("/");
}

/** A response to store. Without `body`, it was too large. */
export function toStore(rule: Rule, response: Response, body?: Buffer): StoredResponse {
  const hidden = [...rule.secretHeaders, ...(response.headers.get("connection")?.split(",") ?? [])];
  const headers: Record<string, string> = {};
  for (const [name, value] of response.headers) {
    const bytes = Buffer.from(value, "latin1");
    const isHidden = hidden.some((other) => other.trim().toLowerCase() === name);
    if (!isHidden && !NOT_STORED.test(name) && !CREDENTIAL.test(name) && isUtf8(bytes)) {
      headers[name] = bytes.toString();
    }
  }
  const { status } = response;
  if (!body) return { status, headers, omitted: true };
  const base64 = !isUtf8(body);
  return { status, headers, base64, body: body.toString(base64 ? "base64" : "utf8") };
}

/** The response to a request that was done before. */
export function replay(rule: Rule, { response: stored, expires_at_ms }: DoneKey): Response {
  const { status } = stored;
  let response: Response;
  if (stored.omitted) {
    const detail = `The request has run, with status ${String(status)}. Its answer was too large.`;
    response = refuse(rule, "answer_omitted", detail);
  } else {
    const body = Buffer.from(stored.body ?? "", stored.base64 ? "base64" : "utf8");
    response = new Response(body.length > 0 ? body : null, { status });
    for (const [name, value] of Object.entries(stored.headers ?? {})) {
      response.headers.set(name, Buffer.from(value).toString("latin1"));
    }
    response.headers.set("idempotency-replayed", "true");
  }
  const expires = new Date(Math.min(Number(expires_at_ms), LAST_DATE_MS));
  response.headers.set("idempotency-expires", expires.toUTCString());
  return response;
}
