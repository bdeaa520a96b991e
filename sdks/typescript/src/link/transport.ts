/**
 * One call: it is attempted until there is a response, and repeated only where that is safe. A call
 * never forgets that an earlier attempt may have arrived, at whichever address.
 */

import { Addresses } from "./addresses.js";
import { Backoff, TIMER_MS_MAX } from "./backoff.js";
import { watchConnection } from "./closed-connections.js";
import { Outage } from "./outage.js";
import {
  HandfastError,
  ProblemError,
  TooLateError,
  UnknownError,
  UnreachableError,
  messageOf,
} from "../errors.js";
import { parseJson, stringifyJson } from "../json.js";
import {
  type PlainRequest,
  Stopper,
  type WholeResponse,
  dispatch,
  readWhole,
  withoutHttp2,
} from "./responses.js";
import { waitSignal } from "../workers/step-signal.js";
import { type Edition, checkEdition } from "../edition.js";
import { Strings } from "../fields/strings.js";
import { needsNode, testMode } from "../blocks/test-mode.js";
import type * as wire from "../wire.js";
import { tokenOf } from "./token.js";

/** A round is one attempt at each address, or at one that is busy. */
const ROUNDS_MAX = 64;
/** A last attempt with less time would turn a certain refusal into an unknown result. */
const ATTEMPT_MS_LEAST = 1000;
/** The errors of `fetch` that come before the first byte of a request. */
const NOT_SENT = /^(ECONNREFUSED|UND_ERR_CONNECT_TIMEOUT|ERR_SSL_WRONG_VERSION_NUMBER)$|CERT|LEAF/;

/** W3C Trace Context. The node passes it on to every service that a transaction calls. */
export interface Trace {
  traceparent?: string;
  tracestate?: string;
}

/** The settings of a client. */
export interface ClientOptions {
  /** Has no effect. */
  edition?: Edition;
  /** The bearer token, if the node wants one. */
  token?: string;
  /** A file with the token, instead. It is read for each call, so the token may be replaced. */
  tokenFile?: string;
  /** How long a call is retried, beyond the time that the node needs for it. Default 10000. */
  timeoutMs?: number;
  /**
   * Keeps plain strings from being read as templates, so that a customer's `{{` stays text. Only
   * `template(…)` then refers to the input and to outputs. Default true.
   */
  literalStrings?: boolean;
  /**
   * While the node is down, a worker's `start`, `register` of `steps`, and the creation of a
   * consumer group return, and go on in the background. Default true.
   */
  startWithoutNode?: boolean;
  /**
   * Once the last attempt at each address has failed to connect, calls throw `UnreachableError`
   * without retries. One call a second still tries to connect. Commits and aborts of blocks, and
   * calls that may have arrived, keep their retries. Default false.
   */
  failFast?: boolean;
  /** Returns the current trace; called once for each call. */
  trace?: () => Trace | undefined;
  /**
   * Replaces the global `fetch`, for example to trust another certificate authority. Give its
   * dispatcher `allowH2: false`, or else retries stay on a dead connection of HTTP/2.
   */
  fetch?: typeof fetch;
}

/** The settings of one call. */
export interface CallOptions extends Trace {
  /** Sent as JSON. */
  body?: unknown;
  /** Fields that are `undefined` are left out. */
  query?: Record<string, string | number | bigint | boolean | undefined | null>;
  /** Further headers of the request. */
  headers?: Record<string, string>;
  /** Why a command is given, for the audit trail. */
  reason?: string;
  /** Repeats the request only while it is certain that no node has acted on it. */
  once?: boolean;
  /** The time that the node itself may need before it answers. */
  ownMs?: number;
  /** Replaces the client's timeout. Zero means one attempt at each address. */
  timeoutMs?: number;
  /** Replaces the client's option, which does not apply to a call with `timeoutMs: 0`. */
  failFast?: boolean;
  /** Goes straight to the dispatcher of the global `fetch`, which takes far less processor time. */
  direct?: boolean;
  /** Stops the call, which throws the signal's reason. The request may have arrived. */
  signal?: AbortSignal;
}

/** A complete response. `json` is `undefined` if the body is not JSON. */
export interface Answer {
  status: number;
  headers: Headers;
  text: string;
  json: unknown;
  /** The problem in the body, if a node sent one. */
  problem: wire.Problem | undefined;
}

/** The result of a call: the last attempt's response, or why it has none. */
export interface Call {
  answer?: Answer;
  why: string;
  /** Whether an attempt may have reached a node without its response coming back. */
  mayHaveArrived: boolean;
}

/** `later` and `elsewhere` mean that nothing has happened; after `lost` that is not known. */
type Next = "enough" | "later" | "elsewhere" | "lost";
type Attempt = { answer?: Answer; why: string; next: Next };

/** The headers that continue a trace. */
export function traceHeaders(trace: Trace | undefined): Record<string, string> {
  const { traceparent, tracestate } = trace ?? {};
  return traceparent ? { traceparent, ...(tracestate && { tracestate }) } : {};
}

/** Percent-encodes a part of a path. */
export function escape(text: string): string {
  // `fetch` would resolve them, even percent-encoded, and so send the request to another route.
  if (/^\.{0,2}$/.test(text)) throw new TypeError(`"${text}" cannot be a name: choose another`);
  return encodeURIComponent(text).replaceAll("%3A", ":");
}

function withQuery(path: string, query: CallOptions["query"] = {}): string {
  const fields = Object.entries(query).flatMap(([name, value]) =>
    value === undefined || value === null ? [] : [`${name}=${encodeURIComponent(String(value))}`],
  );
  return fields.length === 0 ? path : `${path}?${fields.join("&")}`;
}

function answerOf(response: WholeResponse): Answer {
  const { status, text } = response;
  let json: unknown;
  try {
    json = parseJson(text);
  } catch {
    // A proxy's page, or no body.
  }
  const { code, title } = (json ?? {}) as Partial<wire.Problem>;
  const isProblem = status >= 300 && typeof code === "string" && typeof title === "string";
  const problem = isProblem ? (json as wire.Problem) : undefined;
  return Object.assign(response, { json, problem });
}

function nextAfter(method: string, { status, problem }: Answer): Next {
  // Only a node's own response proves that nothing happened. A 503 of a proxy does not.
  if (status === 429) return problem ? "later" : "enough";
  // The node has tried for as long as the request allows.
  if (problem?.code === "no_snapshot") return "enough";
  if (status === 503 && problem) return problem.code === "busy" ? "later" : "elsewhere";
  if (status === 500 && problem && !["not_written", "unknown"].includes(problem.code)) {
    const isFinal =
      problem.code === "events_unreadable" || (method === "GET" && !problem.retryable);
    if (isFinal) return "enough";
  }
  return status === 408 || status >= 500 ? "lost" : "enough";
}

function failed(error: unknown): Attempt {
  const cause = (error as { cause?: NodeJS.ErrnoException } | undefined)?.cause;
  const isUnsent =
    NOT_SENT.test(cause?.code ?? "") ||
    ["connect", "getaddrinfo"].includes(cause?.syscall ?? "") ||
    cause?.message === "bad port";
  const why = cause?.message || cause?.code || messageOf(error);
  return { why, next: isUnsent ? "elsewhere" : "lost" };
}

/** The way to one node, at one of its addresses. */
export class Transport {
  readonly addresses: Addresses;
  readonly timeoutMs: number;
  /** Writes the strings of requests, as `literalStrings` says. */
  readonly strings: Strings;
  /** How the gids begin that the client makes; empty until the node has refused one. */
  gidPrefix = "";
  readonly #options: ClientOptions;
  readonly #outage: Outage;
  readonly #token: () => string;

  constructor(urls: string | readonly string[], options: ClientOptions = {}) {
    this.#options = { ...options };
    checkEdition(options.edition, "the client");
    this.#token = tokenOf(options.token, options.tokenFile);
    this.timeoutMs = options.timeoutMs ?? 10_000;
    this.strings = new Strings(options.literalStrings ?? true);
    if (!(this.timeoutMs >= 0)) throw new TypeError("`timeoutMs` must be zero or more");
    this.addresses = new Addresses(urls, (base, signal) =>
      this.#fetch(`${base}/healthz`, { signal }),
    );
    this.#outage = new Outage(this.addresses.count);
  }

  /** Makes a call, and returns the JSON of its successful response. Throws as {@link result}. */
  async request<T>(method: string, path: string, options: CallOptions = {}): Promise<T> {
    return this.result(await this.call(method, path, options), method).json as T;
  }

  /**
   * The successful response of a call.
   *
   * @throws UnknownError if a request that changes something may have arrived.
   * @throws HandfastError otherwise.
   */
  result({ answer, why, mayHaveArrived }: Call, method: string): Answer {
    const isSuccess = answer !== undefined && answer.status >= 200 && answer.status < 300;
    if (isSuccess && (answer.json !== undefined || answer.text === "")) return answer;
    // A repeated request gets the verdict of the first; but "busy" says nothing about the first.
    const isVerdict = answer?.problem && [400, 404, 409, 410, 412, 422].includes(answer.status);
    if (method !== "GET" && (isSuccess || (mayHaveArrived && !isVerdict))) {
      throw new UnknownError(why);
    }
    if (answer?.problem && answer.problem.code !== "unknown") {
      throw new (answer.problem.code === "too_late" ? TooLateError : ProblemError)(answer.problem);
    }
    if (!answer || mayHaveArrived) throw new UnreachableError(`failed to reach ${why}`);
    throw new HandfastError(`the response is not that of a Handfast node: ${why}`);
  }

  /** Makes a call. It throws only if the request cannot be written, or `signal` aborts. */
  async call(method: string, path: string, options: CallOptions = {}): Promise<Call> {
    if (testMode.recorder) throw needsNode(`\`${method} ${path}\``);
    const { ownMs = 0, timeoutMs = this.timeoutMs, signal } = options;
    const body = options.body === undefined ? undefined : stringifyJson(options.body);
    const init = { method, body, headers: this.#headers(options), signal };
    const isDirect = options.direct === true && !this.hasOwnFetch;
    const target = withQuery(path, options.query);
    const attemptMs = ownMs + Math.min(Math.max(timeoutMs, ATTEMPT_MS_LEAST), 10_000);
    const backoff = new Backoff(50, 1000, timeoutMs === 0 ? 0 : ownMs + timeoutMs);
    let [at, within, rounds, mayHaveArrived] = [this.addresses.current, attemptMs, 1, false];
    let faults: string[] = [];
    // Polls and renewals make single attempts, at a pace of their own.
    const failsFast = options.failFast ?? (this.failsFast && options.timeoutMs !== 0);
    if (failsFast && !this.#outage.admitsCall()) {
      signal?.throwIfAborted();
      return { why: `${this.#outage.why}, at the last attempt`, mayHaveArrived: false };
    }
    // A cancelled step ends the call as a timeout does, which every caller can handle.
    const step = waitSignal();
    for (;;) {
      const { answer, why, next } = await this.#attempt(at, target, init, within, isDirect);
      const fault = `${this.addresses.base(at)}: ${why}`;
      faults.push(fault);
      if (answer) this.#outage.noteResponse();
      else if (next === "lost") this.#outage.noteSilence(at);
      else this.#outage.noteFailedConnection(at, fault);
      mayHaveArrived ||= next === "lost";
      const call = { answer, why: faults.join("; "), mayHaveArrived };
      const moves = next === "elsewhere" || next === "lost";
      at = moves ? this.addresses.leave(at) : this.addresses.stay(at);
      if (next === "enough" || (mayHaveArrived && options.once) || step?.aborted) return call;
      if (!moves || faults.length === this.addresses.count) {
        if (failsFast && this.isNodeDown && !mayHaveArrived) return call;
        // A standby does not know when another node will be back.
        const obeys = next === "later" || (this.addresses.count === 1 && next !== "lost");
        const seconds = (obeys && answer?.headers.get("retry-after")) || "";
        const pause = /^\d+$/.test(seconds) ? Number(seconds) * 1000 : backoff.pause();
        if (rounds === ROUNDS_MAX || !(await backoff.wait(signal, pause))) return call;
        [rounds, faults] = [rounds + 1, []];
      }
      if (step?.aborted) return call;
      if (timeoutMs === 0) continue;
      if (backoff.left() === 0) return call;
      within = Math.min(attemptMs, Math.max(backoff.left(), ATTEMPT_MS_LEAST));
    }
  }

  /** The given trace, or else the current one. */
  trace(given: Trace): Trace | undefined {
    return given.traceparent === undefined ? this.#options.trace?.() : given;
  }

  /** The header with the current token, if there is one. */
  authorization(): Record<string, string> {
    const token = this.#token();
    return token ? { authorization: `Bearer ${token}` } : {};
  }

  /** For the SDK's own use: only the explicit option counts, as definitions come from files too. */
  get hasLiteralDefinitions(): boolean {
    return this.#options.literalStrings ?? false;
  }

  /** For the SDK's own use: the client's option `startWithoutNode`. */
  get startsWithoutNode(): boolean {
    return this.#options.startWithoutNode ?? true;
  }

  /** For the SDK's own use: the client's option `failFast`. */
  get failsFast(): boolean {
    return this.#options.failFast ?? false;
  }

  /** For the SDK's own use: whether the last attempt at each address has failed to connect. */
  get isNodeDown(): boolean {
    return this.#outage.isKnown;
  }

  /** Whether the option `fetch` replaces the global one. */
  get hasOwnFetch(): boolean {
    return this.#options.fetch !== undefined;
  }

  async #fetch(url: string, init: RequestInit): Promise<WholeResponse> {
    const { fetch: own } = this.#options;
    // The application's own `fetch` chooses its dispatcher.
    const request = { ...init, redirect: "manual", ...(!own && withoutHttp2()) } as RequestInit;
    return readWhole(await (own ?? fetch)(url, request));
  }

  #headers(options: CallOptions): Record<string, string> {
    const given = { ...options.headers, ...traceHeaders(this.trace(options)) };
    // `Headers` checks the caller's fields, and gives their names in lower case.
    const headers = Object.keys(given).length > 0 ? Object.fromEntries(new Headers(given)) : {};
    const token = this.#token();
    if (token) headers.authorization = `Bearer ${token}`;
    if (options.body !== undefined) headers["content-type"] = "application/json";
    if (options.reason) headers["handfast-reason"] = encodeURIComponent(options.reason);
    return headers;
  }

  async #attempt(
    at: number,
    target: string,
    init: PlainRequest,
    withinMs: number,
    isDirect: boolean,
  ): Promise<Attempt> {
    init.signal?.throwIfAborted();
    const attempt = new Stopper();
    const stop = (why: string) => () => attempt.stop(new Error(why));
    const late = stop(`no response within ${Math.round(withinMs)} ms`);
    let timer = setTimeout(late, Math.min(withinMs, TIMER_MS_MAX));
    const step = waitSignal();
    const shortenTimeout = () => {
      clearTimeout(timer);
      timer = setTimeout(stop("the calling function was cancelled"), ATTEMPT_MS_LEAST);
    };
    step?.addEventListener("abort", shortenTimeout);
    const unwatch = this.addresses.watch(at, stop("the node does not even answer `/healthz`"));
    init.signal?.addEventListener("abort", late);
    const url = this.addresses.base(at) + target;
    const unwatchConnection = watchConnection(url, attempt);
    try {
      const sent =
        (isDirect && dispatch(url, init, attempt)) ||
        this.#fetch(url, {
          ...init,
          headers: new Headers(init.headers),
          signal: attempt.toSignal(),
        });
      const answer = answerOf(await sent);
      const why = answer.problem?.detail ?? `HTTP status ${answer.status}`;
      return { answer, why, next: nextAfter(init.method, answer) };
    } catch (error) {
      init.signal?.throwIfAborted();
      return failed(error);
    } finally {
      clearTimeout(timer);
      unwatch();
      unwatchConnection();
      step?.removeEventListener("abort", shortenTimeout);
      init.signal?.removeEventListener("abort", late);
    }
  }
}
