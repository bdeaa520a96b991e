/** The headers with which a transaction passes from one service to another. */

export const JOIN = "handfast-join";
export const JOIN_METHOD = "handfast-join-method";
export const JOINED = "handfast-joined";
export const JOINED_CALL = "handfast-joined-call";
export const OWNER = "handfast-owner";
const NO_BRANCHES = "none";
const JOIN_FORM = /^([\w.:-]{1,64})\/[\w.:-]{1,64}\/([\w.:-]{1,32})$/;

/** A `Headers`, another object with `get`, or a plain object of names and values. */
export type AnyHeaders = object;

/** The value of a header, whose `name` is in lower case. Several values are joined by commas. */
export function headerOf(headers: AnyHeaders, name: string): string | undefined {
  const { get } = headers as { get?: unknown };
  const value: unknown =
    typeof get === "function"
      ? get.call(headers, name)
      : Object.entries(headers).find(([key]) => key.toLowerCase() === name)?.[1];
  if (Array.isArray(value)) return value.join(", ");
  return typeof value === "string" ? value : undefined;
}

/** The public parts of `Handfast-Join`; `undefined` if it is malformed. */
export function parseJoin(value: string): { gid: string; call: string } | undefined {
  const [, gid, call] = JOIN_FORM.exec(value) ?? [];
  // No URL can hold the gids `.` and `..`.
  return gid && call && !/^\.\.?$/.test(gid) ? { gid, call } : undefined;
}

/** The names of the branches in `Handfast-Joined`. */
export function parseJoined(value: string): string[] {
  const names = value.split(",").map((name) => name.trim());
  return names.filter((name) => name !== "" && name !== NO_BRANCHES);
}

/** The headers of a response without branches, to a request with these headers. */
export function joinedNone(request: AnyHeaders): [string, string][] {
  const call = parseJoin(headerOf(request, JOIN) ?? "")?.call ?? "";
  return [
    [JOINED, NO_BRANCHES],
    [JOINED_CALL, call],
  ];
}

/** The value of `Handfast-Joined`. */
export function formatJoined(names: Iterable<string>): string {
  return [...names].join(", ") || NO_BRANCHES;
}
