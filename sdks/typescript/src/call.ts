/** The headers of Handfast's calls to a service. */

import { createHash } from "node:crypto";

import type { Trace } from "./link/transport.js";

const KINDS = ["do", "undo", "try", "confirm", "cancel", "ask"] as const;

/** A hundred years. No run waits for longer. */
const KEEP_MS_MAX = 36_600 * 86_400_000;

/** The kind of a call. */
export type CallKind = (typeof KINDS)[number];

/** The branch that stands for the sender's local transaction of a two-phase message. */
export const LOCAL = "local";

/** One call of a branch, as a service receives it. */
export interface ServiceCall extends Readonly<Trace> {
  readonly gid: string;
  readonly branch: string;
  readonly kind: CallKind;
  /** From 1. For display only: attempts may overtake each other. */
  readonly attempt: number;
  /** The same in all attempts. Pass it on to services that take an idempotency key. */
  readonly key: string;
  /**
   * A UUID that a step's do and undo share, unlike `key`. Handlers and {@link readCall} always give
   * it; a call that an older SDK has stored lacks it.
   */
  readonly uuidKey?: string;
  /** How long the run may wait before the branch gets its next call, if that is long. */
  readonly keepMs?: number;
}

/** A step's key in a form that every provider takes. */
export interface WithUuidKey {
  /** The same as `key`, unless the saga's version was stored with plain keys. */
  readonly uuidKey: string;
}

/** The key of a step in a version that was stored without an edition. */
export function plainKeyOf({ gid, branch }: Pick<ServiceCall, "gid" | "branch">): string {
  return `${gid}/${branch}`;
}

/** The start of the plain key's SHA-256, marked as a UUID of version 4, as in all SDKs. */
export function uuidKeyOf(call: Pick<ServiceCall, "gid" | "branch">): string {
  const bytes = createHash("sha256").update(plainKeyOf(call)).digest();
  bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x40, 6);
  bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8);
  return bytes.toString("hex", 0, 16).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

/** The `key` of a function on the route. It is plain if the node has sent a plain key. */
export function functionKeyOf(call: ServiceCall): string {
  return call.key.startsWith(`${call.branch}/`) ? plainKeyOf(call) : uuidKeyOf(call);
}

/** A header is missing or wrong, so the request is not a call of Handfast. */
export class BadCall extends Error {
  override readonly name = "BadCall";
}

/** The value of a header that must be there. */
export function header(headers: Headers, name: string): string {
  const value = headers.get(name);
  if (value === null) throw new BadCall(`the header \`${name}\` is missing`);
  return value;
}

/** Returns a gid or branch if it is valid. */
export function checkName(field: string, value: string): string {
  if (/^[\w.:-]{1,64}$/.test(value)) return value;
  throw new BadCall(`\`${field}\` must be 1 to 64 of letters, digits and . _ - :`);
}

/** Reads a string of RFC 8941 at the start of `text`. Returns it, and the parameters after it. */
export function unquote(text: string): [string, string] | undefined {
  const match = /^"((?:[^"\\]|\\["\\])*)"\s*(;.*)?$/.exec(text);
  return match ? [(match[1] ?? "").replace(/\\(.)/g, "$1"), match[2] ?? ""] : undefined;
}

/** The idempotency key of a request, with or without quotes. */
export function readKey(headers: Headers, name = "idempotency-key"): string {
  const value = header(headers, name);
  const key = value.startsWith('"') ? unquote(value)?.[0] : /[ "\\]/.test(value) ? "" : value;
  if (key === undefined || !/^[ -~]{1,255}$/.test(key)) {
    throw new BadCall(`\`${name}\` must be 1 to 255 of visible ASCII`);
  }
  // A key becomes a segment of a path, where these two have another meaning.
  if (key === "." || key === "..") {
    throw new BadCall(`\`${name}\` must be something other than . and ..`);
  }
  return key;
}

/** Reads the call from the headers of a request. Throws {@link BadCall} if they are no call. */
export function readCall(headers: Headers): ServiceCall {
  const gid = checkName("handfast-transaction", header(headers, "handfast-transaction"));
  const kind = KINDS.find((known) => known === header(headers, "handfast-call"));
  if (!kind) throw new BadCall("`handfast-call` must be do, undo, try, confirm, cancel or ask");
  const named = header(headers, "handfast-branch");
  const branch = kind === "ask" ? LOCAL : checkName("handfast-branch", named);
  const digits = header(headers, "handfast-attempt");
  const attempt = Number(digits);
  if (!/^\d+$/.test(digits) || attempt < 1 || attempt >= 2 ** 32) {
    throw new BadCall("`handfast-attempt` must be a number from 1 to 4294967295");
  }
  const trace = readTrace((name) => headers.get(name));
  const uuidKey = uuidKeyOf({ gid, branch });
  const call = { gid, branch, kind, attempt, key: readKey(headers), uuidKey, ...trace };
  return withKeepMs(call, headers.get("handfast-keep-ms"));
}

/** The call with the value of its header `Handfast-Keep-Ms`. */
export function withKeepMs(call: ServiceCall, keep: string | null): ServiceCall {
  if (keep === null) return call;
  if (!/^\d+$/.test(keep)) throw new BadCall("`handfast-keep-ms` must be a number of milliseconds");
  return { ...call, keepMs: Math.min(Number(keep), KEEP_MS_MAX) };
}

/** The fields of a trace that have a value. */
export function readTrace(get: (name: keyof Trace) => string | null | undefined): Trace {
  const traceparent = get("traceparent");
  const tracestate = get("tracestate");
  return traceparent ? { traceparent, ...(tracestate && { tracestate }) } : {};
}
