/** Requests to the node that served the page. */
import { parseExact, parseJson, stringifyJson } from "./json";
import { createStore } from "./store";
import { compareClocks } from "./time";
import type { Problem } from "./types";

const READ_WITHIN_MS = 10_000;
const WRITE_WITHIN_MS = 60_000;

type QueryValue = string | number | bigint | boolean | null | undefined;

/** The parameters of an address. Empty and `false` ones are left out, and a list repeats its name. */
export type Query = Record<string, QueryValue | string[]>;

/** What a request may have beside its method and path. */
export interface Options {
  body?: unknown;
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** Keeps `12.50` as it is written. Such numbers arrive as `Decimal`. */
  exact?: boolean;
}

/** A request that was not answered with success. */
export class ApiError extends Error {
  constructor(
    message: string,
    /** 0 if no answer came. */
    readonly status: number,
    readonly problem?: Problem,
  ) {
    super(message);
  }

  /** Whether the node said no. Otherwise nobody knows whether a change was made. */
  get refused(): boolean {
    return this.problem !== undefined && this.status >= 400 && this.status < 500;
  }
}

/** Counts the answers that asked for a login. */
export const loginDemands = createStore(0);

/** A template whose values are percent-encoded: path`v1/locks/${name}`. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw({ raw: parts }, ...values.map(encodeURIComponent));
}

/** Appends the parameters that have a value. */
export function withQuery(address: string, query: Query = {}): string {
  const pairs = Object.entries(query)
    .flatMap(([name, value]) => [value].flat().map((one) => [name, one] as const))
    .filter(([, value]) => value !== undefined && value !== null && value !== "" && value !== false)
    .map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`);
  if (pairs.length === 0) return address;
  return `${address}${address.includes("?") ? "&" : "?"}${pairs.join("&")}`;
}

function failure(status: number, text: string): ApiError {
  try {
    const problem = parseJson(text) as Problem;
    if (typeof problem.code === "string") return new ApiError(problem.detail, status, problem);
  } catch {
    // A proxy answers with a page of its own.
  }
  return new ApiError(`The answer was HTTP ${status}, without a reason from the node.`, status);
}

/** Sends one request, and never repeats it. Throws only `ApiError`. */
export async function request<T>(
  method: string,
  address: string,
  options: Options = {},
): Promise<T> {
  const relative = address.replace(/^\/+/, "");
  const timeout = AbortSignal.timeout(method === "GET" ? READ_WITHIN_MS : WRITE_WITHIN_MS);
  const hasBody = options.body !== undefined;
  const sentAt = Date.now();
  let response: Response, text: string;
  try {
    response = await fetch(`./${relative}`, {
      method,
      cache: "no-store",
      headers: {
        "Handfast-Console": "1",
        ...(hasBody && { "Content-Type": "application/json" }),
        ...options.headers,
      },
      body: hasBody ? stringifyJson(options.body) : undefined,
      signal: options.signal ? AbortSignal.any([options.signal, timeout]) : timeout,
    });
    compareClocks(response.headers.get("Date"), sentAt);
    text = await response.text();
  } catch {
    throw new ApiError("The node does not answer.", 0);
  }
  const isLogin = relative === "v1/login" || relative === "v1/sign-on";
  if (response.status === 401 && !isLogin) loginDemands.set(loginDemands.get() + 1);
  if (!response.ok) throw failure(response.status, text);
  try {
    return (text === "" ? undefined : (options.exact ? parseExact : parseJson)(text)) as T;
  } catch {
    throw new ApiError("The answer is not JSON. Check the proxy in front of the node.", 502);
  }
}

/** Reads once. Pages use `useLive`. */
export function get<T>(address: string, query?: Query): Promise<T> {
  return request<T>("GET", withQuery(address, query));
}

/** Sends a command whose body has no place for its reason. */
export function postBecause<T>(reason: string, address: string, body: unknown): Promise<T> {
  const headers = { "Handfast-Reason": encodeURIComponent(reason) };
  return request<T>("POST", address, { body, headers });
}

/** Sends a change. */
export function post<T>(address: string, body: unknown = {}, query?: Query): Promise<T> {
  return request<T>("POST", withQuery(address, query), { body });
}
