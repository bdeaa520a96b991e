/** The calls of one block to other services. Each needs a response of its own that has joined. */

import type { Additions } from "../blocks/additions.js";
import { HandfastError } from "../errors.js";
import type { Member } from "../blocks/member.js";
import { traceHeaders } from "../link/transport.js";
import { type FetchProgress, forgetFetches, watchFetches } from "./fetches.js";
import {
  type AnyHeaders,
  JOIN,
  JOINED,
  JOINED_CALL,
  headerOf,
  parseJoin,
  parseJoined,
} from "./headers.js";

/** A response of `fetch`, axios, got, undici or `node:http`; or only its headers. */
export type CallResponse =
  | { headers: AnyHeaders; status: number }
  | { headers: AnyHeaders; statusCode?: number | undefined }
  | AnyHeaders;

/** The most calls that a message names. */
const NAMES_MAX = 4;
const NOT_JOINED =
  "the response lacks `Handfast-Joined`, so the service may have committed by itself: send " +
  "`tx.headers()` with the call, and put its handler behind Handfast's middleware for joins";
const BECAME_GET = "a redirect has turned a call into a GET: correct the call's address";
const NOT_REPORTED =
  "await each call inside the block, and pass its response to `tx.joined(response)`; after a " +
  "timeout, retry the whole transaction";

/** The block has returned, but a call may lack its work. The message holds no secret. */
export class UnaccountedCall extends HandfastError {
  constructor(
    message: string,
    readonly retryable = false,
  ) {
    super(message);
  }
}

/** What the responses of axios, got and `node:http` keep of their request. */
interface WithRequest {
  config?: { headers?: AnyHeaders; method?: string };
  request?: { method?: string };
  req?: { getHeader?(name: string): unknown };
}

function partsOf(response: CallResponse | undefined): { headers: AnyHeaders; status?: number } {
  if (!response) throw new TypeError("the call has no response: retry the whole transaction");
  const { headers, status, statusCode, then } = response as Record<string, unknown>;
  if (typeof then === "function") throw new TypeError("await the response before `tx.joined`");
  if (typeof headers !== "object" || headers === null) return { headers: response };
  return { headers, status: [status, statusCode].find((one) => typeof one === "number") };
}

/** The call whose headers were sent, if the response shows that. One of `fetch` does not. */
function sentCall({ config, req }: WithRequest): string | undefined {
  const value = config?.headers ? headerOf(config.headers, JOIN) : req?.getHeader?.(JOIN);
  return typeof value === "string" ? parseJoin(value)?.call : undefined;
}

/** A response of axios has the first request in `config`, and the last in `request`. */
function hasBecomeGet({ config, request }: WithRequest): boolean {
  return request?.method === "GET" && (config?.method ?? "GET").toUpperCase() !== "GET";
}

/** Whether the called service, or one that it has called, has added this branch. */
function belongsTo(call: string, name: string): boolean {
  return name.startsWith(`${call}:`) || name.startsWith(`${call}.`);
}

/** See `headers` and `joined` of a transaction. */
export class Calls {
  /** Whether the block has passed any response to `joined`. */
  hasResponse = false;
  /** The names of all calls, of those with branches, and of those with a `none` of their own. */
  readonly #calls: string[] = [];
  readonly #joined = new Set<string>();
  readonly #empty = new Set<string>();
  readonly #fetches = new Map<string, FetchProgress>();
  /** For each `none` that names no call, the number of calls that had been made by then. */
  readonly #unnamed: number[] = [];
  /** The headers of the responses, so that none counts twice. */
  readonly #seen = new WeakSet<object>();
  /** The last response without the header, which a repeat of its call can make up for. */
  #lastStatus: number | undefined;
  #failure: UnaccountedCall | undefined;

  constructor(
    private readonly member: Member,
    private readonly additions: Additions,
  ) {}

  headers(): Record<string, string> {
    return this.additions.trackNow(() => {
      this.additions.forbidRollback("a call to another service");
      const opening = this.member.open?.();
      // The node holds back a called service that overtakes this request.
      if (opening) void this.additions.track(() => opening);
      const value = this.member.joinHeader(this.#calls.length + 1);
      const call = value.slice(value.lastIndexOf("/") + 1);
      this.#calls.push(call);
      this.#fetches.set(call, watchFetches(value));
      return { [JOIN]: value, ...traceHeaders(this.member.trace()) };
    });
  }

  joined<R extends CallResponse>(response: R): R {
    return this.additions.trackNow(() => {
      const { headers, status = 200 } = partsOf(response);
      const value = headerOf(headers, JOINED);
      const isSuccess = status >= 200 && status < 300;
      if (!value && isSuccess) throw new HandfastError(NOT_JOINED);
      if (this.#seen.has(headers)) return response;
      this.#seen.add(headers);
      this.hasResponse = true;
      if (hasBecomeGet(response as WithRequest)) this.#failure ??= new UnaccountedCall(BECAME_GET);
      const [names, call] = [parseJoined(value ?? ""), sentCall(response as WithRequest)];
      if (names.length > 0) this.#noteBranches(names, status);
      else if (!value || !(isSuccess || isRefusal(status))) this.#noteNotJoined(call, status);
      else this.#noteNone(call ?? this.#callOf(`${headerOf(headers, JOINED_CALL) ?? ""}:`));
      return response;
    });
  }

  /** Call it when the block has ended. */
  end(): void {
    this.#calls.forEach((_, index) => forgetFetches(this.member.joinHeader(index + 1)));
  }

  /** Why the transaction must not commit, if a call is the reason. */
  failure(): UnaccountedCall | undefined {
    if ([...this.#fetches.values()].some((progress) => progress.hasBecomeGet)) {
      this.#failure ??= new UnaccountedCall(BECAME_GET);
    }
    const open = this.#open();
    if (this.#failure || open.length === 0) return this.#failure;
    const status = this.#lastStatus;
    // Which call a `none` was for is not known, so each call without branches may be the one.
    const certain = open.find((call) => this.#isUnanswered(call));
    const suspects = certain ? [certain] : this.#calls.filter((call) => !this.#isNamed(call));
    const subject = suspects
      .slice(0, NAMES_MAX)
      .map((call) => `\`${call}\``)
      .join(" or ");
    if (status !== undefined) return notJoined(`the call ${subject}`, status);
    const why = `the block called \`tx.headers()\` for ${subject}, but never \`tx.joined()\``;
    return new UnaccountedCall(`${why}: ${NOT_REPORTED}`);
  }

  #callOf(name: string): string | undefined {
    return this.#calls.find((call) => belongsTo(call, name));
  }

  #isNamed(call: string): boolean {
    return this.#joined.has(call) || this.#empty.has(call);
  }

  #noteNone(call: string | undefined): void {
    if (call === undefined) this.#unnamed.push(this.#calls.length);
    else this.#empty.add(call);
  }

  #noteBranches(names: string[], status: number): void {
    // The headers may have been made before the savepoint.
    this.additions.forbidRollback("a call to another service");
    for (const name of names) {
      this.member.joinedBranches.add(name);
      const call = this.#callOf(name);
      if (call !== undefined) this.#joined.add(call);
    }
    if (status < 400) return;
    const why = `a response with the status ${status} reports the branch \`${names[0]}\``;
    this.#failure ??= new UnaccountedCall(`${why}: a service that fails must abort its work`);
  }

  #noteNotJoined(call: string | undefined, status: number): void {
    this.#lastStatus = status;
    const awaitsRepeat = call === undefined ? this.#open().length > 0 : !this.#isNamed(call);
    // After 409 `repeated_call`, the headers may have been used for other work.
    if (awaitsRepeat && status !== 409) return;
    const known = call ?? (this.#calls.length === 1 ? this.#calls[0] : undefined);
    this.#failure ??= notJoined(known === undefined ? "a call" : `the call \`${known}\``, status);
  }

  #isUnanswered(call: string): boolean {
    const { isSent = false, hasJoined = false } = this.#fetches.get(call) ?? {};
    return isSent && !hasJoined;
  }

  /** The calls without a response that has joined. A `none` counts only for an earlier call. */
  #open(): string[] {
    let used = 0;
    return this.#calls.filter((call, index) => {
      if (this.#joined.has(call)) return false;
      if (this.#isUnanswered(call)) return true;
      if (this.#empty.has(call)) return false;
      while (used < this.#unnamed.length) {
        if ((this.#unnamed[used++] ?? 0) > index) return false;
      }
      return true;
    });
  }
}

/** Whether a handler can say no with this status, and leave its caller's transaction open. */
export function isRefusal(status: number): boolean {
  return status >= 400 && status < 500;
}

function notJoined(subject: string, status: number): UnaccountedCall {
  const why = `${subject} has not joined: a response with the status ${status} lacks`;
  const cure = "take new headers for each call, and send it to a handler behind the middleware";
  return new UnaccountedCall(`${why} \`Handfast-Joined\`; ${cure}`, status >= 500);
}
