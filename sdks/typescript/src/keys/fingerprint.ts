/** What a request is, and who sends it, as digests. They equal those of the Rust layer. */

import { createHash, type Hash } from "node:crypto";

import type { Incoming } from "../handlers/incoming.js";
import { JOIN } from "../joining/headers.js";
import type { BeginKey } from "../wire.js";
import { at, type Canonical, canonical } from "./canonical.js";
import type { Rule } from "./rule.js";

/** A digest of each part of a request, and whether its whole body counts. */
export function fingerprint(
  rule: Rule,
  { method, path, headers }: Pick<Incoming, "method" | "path" | "headers">,
  body: Uint8Array,
): { parts: Record<string, string>; isWhole: boolean } {
  const [route, query] = splitPath(path);
  const parts = ofRoute(method, route);
  parts.query = named(sha256(query));
  // A joined call's work may be rolled back, so its response is no answer to any other call.
  for (const name of headers.has(JOIN) ? [...rule.headers, JOIN] : rule.headers) {
    const [digest, value] = [sha256(""), headers.get(name)];
    if (value !== null) add(digest, Buffer.from(value, "latin1"));
    parts[`header ${name.toLowerCase()}`] = named(digest);
  }
  const type = headers.has("content-encoding") ? "" : (headers.get("content-type") ?? "");
  const isJson = /^(application\/json|text\/json|[^;]*\+json)\s*(;|$)/i.test(type);
  const json = isJson ? canonical(body) : undefined;
  const chosen = json && rule.fields.some((field) => at(json, field)) ? json : undefined;
  const whole = chosen ? "" : json ? ofJson(json) : ofBytes(type, body);
  if (rule.fields.length === 0) parts.body = whole;
  // Without `whole`, all bodies that lack these fields would be the same.
  for (const field of rule.fields) {
    parts[`body ${field}`] = chosen ? ofJson(at(chosen, field)) : whole;
  }
  return { parts, isWhole: !chosen };
}

/** The path and the query. */
export function splitPath(path: string): [string, string] {
  const mark = path.indexOf("?");
  return mark < 0 ? [path, ""] : [path.slice(0, mark), path.slice(mark + 1)];
}

/** The parts by which a rule is chosen. */
export function ofRoute(method: string, path: string): Record<string, string> {
  return { method: named(sha256(method)), path: named(sha256(path)) };
}

/** Who sends a request. `undefined` if it has none of these headers. */
export function callerOf(sources: readonly string[], headers: Headers): string | undefined {
  const cookies = (headers.get("cookie") ?? "").split(";").map((cookie) => cookie.trim());
  const digest = sha256("");
  let isKnown = false;
  for (const source of sources) {
    const cookie = /^cookie:\s*(.+)$/i.exec(source)?.[1];
    const name = cookie ?? source.toLowerCase();
    let values: string[];
    if (cookie !== undefined) {
      const own = cookies.filter((one) => one.startsWith(`${cookie}=`));
      values = own.map((one) => one.slice(cookie.length + 1));
    } else if (name === "cookie") {
      values = cookies.filter(Boolean);
    } else {
      values = [headers.get(name) ?? []].flat();
    }
    // Browsers promise no order for cookies.
    for (const value of values.sort()) {
      isKnown = true;
      digest.update(Uint8Array.of(cookie === undefined ? 0 : 1));
      add(digest, name);
      add(digest, Buffer.from(value, "latin1"));
    }
  }
  return isKnown ? named(digest) : undefined;
}

/**
 * The callers of a `:begin`. Version 0.6.0 told callers apart by two headers unless it was told
 * otherwise, and a key that it has stored must not run again.
 */
export function callersOf(
  rule: Rule,
  user: string | undefined,
  headers: Headers,
): Pick<BeginKey, "caller" | "former_caller"> {
  const caller = user ?? callerOf(rule.caller, headers);
  const former = callerOf(["authorization", "cookie"], headers);
  return former === caller ? { caller } : { caller, former_caller: former ?? "" };
}

/**
 * Requests without a caller share their keys, but must not get each other's responses. So their
 * cookies count for the fingerprint. As a caller, a changed cookie would run them again.
 *
 * A look compares only the parts that it has, so it has this one also without cookies.
 */
export function guestPart(
  rule: Rule,
  callers: ReturnType<typeof callersOf>,
  isLook = false,
): Record<string, string> {
  if (callers.caller !== undefined || rule.caller.length === 0) return {};
  if (callers.former_caller) return { caller: callers.former_caller };
  return isLook ? { caller: named(sha256("")) } : {};
}

/** The caller for an authenticated user. No digest of {@link callerOf} begins with this byte. */
export function callerOfUser(id: string): string {
  const digest = sha256("").update(Uint8Array.of(2));
  add(digest, id);
  return named(digest);
}

/** Adds some bytes and their length, so that it is clear where they end. */
export function add(digest: Hash, bytes: Uint8Array | string): void {
  const length = Buffer.alloc(8);
  length.writeUInt32LE(Buffer.byteLength(bytes));
  digest.update(length).update(bytes);
}

function sha256(prefix: string): Hash {
  return createHash("sha256").update(prefix);
}

function named(digest: Hash): string {
  return `hf1-sha256:${digest.digest("base64url")}`;
}

function ofJson(json: Canonical | undefined): string {
  const digest = sha256("json");
  if (json) addJson(digest, json);
  return named(digest);
}

function addJson(digest: Hash, json: Canonical): void {
  if ("plain" in json) {
    add(digest.update("p"), json.plain);
  } else if ("text" in json) {
    add(digest.update("t"), json.text);
  } else if ("items" in json) {
    digest.update("[");
    for (const item of json.items) addJson(digest, item);
    digest.update("]");
  } else {
    digest.update("{");
    for (const [name, value] of json.fields) {
      add(digest, name);
      addJson(digest, value);
    }
    digest.update("}");
  }
}

/** Clients choose a new boundary for each attempt to send a form, so it is left out. */
function ofBytes(type: string, body: Uint8Array): string {
  const digest = sha256("bytes");
  const name = /^multipart\/.*?;\s*boundary=([^;]*)/i.exec(type)?.[1];
  if (name === undefined) return named(digest.update(body));
  const boundary = Buffer.from(`--${name.trim().replace(/^"|"$/g, "")}`);
  for (let start = 0; ;) {
    const end = body.indexOf(10, start) + 1;
    const line = body.subarray(start, end || body.length);
    const isBoundary = boundary.equals(line.subarray(0, boundary.length));
    digest.update(Uint8Array.of(Number(isBoundary)));
    digest.update(isBoundary ? line.subarray(boundary.length) : line);
    if (end === 0) return named(digest);
    start = end;
  }
}
