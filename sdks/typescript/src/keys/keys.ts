/** Runs a request once for each idempotency key, and replays its response. */

import { BadCall, readKey } from "../call.js";
import type { Handfast } from "../client.js";
import { messageOf, ProblemError } from "../errors.js";
import { temporaryErrorOf } from "../handlers/error-response.js";
import { BadBody, type Incoming } from "../handlers/incoming.js";
import { hasCode } from "../link/retry.js";
import { warn } from "../log.js";
import type * as wire from "../wire.js";
import {
  callerOfUser,
  callersOf,
  fingerprint,
  guestPart,
  ofRoute,
  splitPath,
} from "./fingerprint.js";
import { refuse } from "./refusal.js";
import { relay } from "./relay.js";
import { compile, compileExempt, decoded, type KeyRule, type Rule } from "./rule.js";
import { isRefusal, type KeyRun, Run, Store } from "./run.js";
import { endOf, replay } from "./stored.js";

const SAFE = ["GET", "HEAD", "OPTIONS", "TRACE", "CONNECT"];
/** The address of a running request: its key, method and path. */
const POLL = /^\/\.handfast\/keys\/([^/]+)\/([^/]+)(\/.*)$/;
const BROKE_OFF = "An earlier run of this request broke off.";
const NO_REQUEST = "It was never sent, it may be tried again, or its answer has expired.";
const AWAY = "Their store does not answer. The request did not run.";
const NO_USER =
  "`user` has returned no id for a successful request with an Authorization header. So the " +
  "headers identify this caller, and a retry with a renewed token runs again. If the idempotency " +
  "middleware runs before the authentication, `user` must authenticate the request itself";

/** The id of an authenticated user. `undefined`, `null` and an empty text mean that there is none. */
type UserId = string | number | bigint | null | undefined;

/** The settings of the middleware. `R` is the framework's request. */
export interface KeyOptions<R = object> {
  /** The name of your service. Services with different names can share a node. */
  readonly service: string;
  /** The first rule whose route matches applies. Without one, the defaults apply. */
  readonly rules?: readonly KeyRule[];
  /**
   * Returns the id of the request's authenticated user. That id alone then tells callers apart, so a
   * retry with a renewed token gets the stored response. Without an id, `caller` applies, or else
   * the `Authorization` header. The id must be unique across tenants, as in `tenant/id`.
   */
  readonly user?: (request: R) => UserId | Promise<UserId>;
  /**
   * The headers that identify the caller, unless a rule names others; `cookie:session` is one
   * cookie. With `["nobody"]`, all requests share one set of keys. Give this or `user`.
   */
  readonly caller?: readonly string[];
  /** Routes that pass untouched, such as `POST /login`. They are written like a rule's `route`. */
  readonly exempt?: readonly string[];
  /** Gets the errors of the node and of handlers that threw. Default: `console.error`. */
  readonly onError?: (error: unknown) => void;
  /**
   * Whether the middleware responds to a handler's uncaught `lock_held` and `busy`, as
   * `errorHandler` and `errorResponse` do. Default true.
   */
  readonly errorHandler?: boolean;
}

const runs = new WeakMap<object, KeyRun>();

/** The run of a request that has an idempotency key. */
export function runOf(request: object): KeyRun | undefined {
  return runs.get(request);
}

/** The middleware, for any framework. */
export class Keys<R extends object = object> {
  readonly #hasErrorHandler: boolean;
  readonly #user: KeyOptions<R>["user"];
  readonly #isExempt: (method: string, path: string) => boolean;
  readonly #store: Store;
  readonly #ruleOf: (method: string, path: string) => Rule;
  #hasWarnedOfNoUser = false;

  constructor(hf: Handfast, options: KeyOptions<R>) {
    const {
      service,
      rules = [],
      user,
      caller,
      exempt = [],
      onError,
      errorHandler = true,
    } = options;
    if (user !== undefined && typeof user !== "function") {
      throw new TypeError("`user` must be a function that returns the id of a request's user");
    }
    this.#user = user;
    this.#isExempt = compileExempt(exempt);
    this.#hasErrorHandler = errorHandler;
    const log = (error: unknown): void => console.error("handfast: idempotency keys:", error);
    this.#store = new Store(hf.transport, service, onError ?? log);
    this.#ruleOf = compile(rules, { caller, hasUser: user !== undefined });
  }

  /** Whether the option `errorHandler` applies, which each framework implements in its own way. */
  handlesErrorsOf({ method, path }: Incoming): boolean {
    return this.#hasErrorHandler && !this.#isExempt(method, splitPath(path)[0]);
  }

  /** The response to a request, for which `work` may be called. `undefined` if it just passes. */
  answer(incoming: Incoming<R>, work: () => Promise<Response>): Promise<Response> | undefined {
    const { method, headers } = incoming;
    const [path] = splitPath(incoming.path);
    const [, key, polledMethod = "", polledPath = ""] = POLL.exec(path) ?? [];
    if (key !== undefined && ["GET", "HEAD"].includes(method)) {
      return this.#poll(decoded(key), polledMethod, polledPath, incoming);
    }
    if (SAFE.includes(method) || this.#isExempt(method, path)) return undefined;
    const rule = this.#ruleOf(method, path);
    if (headers.has(rule.keyHeader)) return this.#exchange(rule, incoming, work);
    const detail = "This operation is idempotent and it requires correct usage of Idempotency-Key.";
    return rule.keyRequired ? Promise.resolve(refuse(rule, "key_missing", detail)) : undefined;
  }

  /** The caller that the option `user` names, if any. */
  async #userOf({ request }: Incoming<R>): Promise<string | undefined> {
    const id = (await this.#user?.(request)) ?? "";
    if (id === "") return undefined;
    // As text, an object or NaN would make one caller of all users.
    if (typeof id !== "string" && typeof id !== "bigint" && !Number.isSafeInteger(id)) {
      throw new TypeError("`user` has returned no id: return a text, a whole number or undefined");
    }
    return callerOfUser(String(id));
  }

  /** Only a success shows that the credentials were valid. */
  #warnOfNoUser({ headers }: Incoming<R>, { ok }: Response): void {
    if (!this.#user || this.#hasWarnedOfNoUser || !ok || !headers.has("authorization")) return;
    this.#hasWarnedOfNoUser = true;
    warn("HANDFAST_NO_USER", NO_USER);
  }

  async #exchange(
    rule: Rule,
    incoming: Incoming<R>,
    work: () => Promise<Response>,
  ): Promise<Response> {
    const user = await this.#userOf(incoming);
    const asked = await read(rule, incoming, callersOf(rule, user, incoming.headers));
    if (asked instanceof Response) return asked;
    let begun: wire.BegunKey;
    try {
      begun = await this.#store.begin(asked.key, asked.begin);
    } catch (error) {
      const known = conflict(rule, error, asked, incoming);
      if (known) return known;
      this.#store.onError(error);
      if (isRefusal(error)) {
        return refuse(rule, "keys_refused", `${error.problem.detail}. The request did not run.`);
      }
      if (!rule.runWithoutStore || incoming.isGone()) return refuse(rule, "keys_away", AWAY);
      const given = await work();
      const response = new Response(given.body, given);
      response.headers.set("idempotency-stored", "false");
      return response;
    }
    if (begun.state === "done") return replay(rule, begun);
    const run = new Run(this.#store, asked.key, begun);
    if (incoming.isGone()) {
      await run.finish("retry");
      return refuse(rule, "body_broken", "The caller has gone. The request did not run.");
    }
    runs.set(incoming.request, run);
    try {
      const response = await work();
      if (user === undefined) this.#warnOfNoUser(incoming, response);
      const cause = temporaryErrorOf(response);
      if (cause && !mayRunAgain(rule, run, response)) {
        await run.finish("unknown");
        response.body?.cancel().catch(() => undefined);
        return refuse(rule, "key_unknown", interruptedBy(cause));
      }
      const end = run.end ?? endOf(rule, incoming.path, response);
      if (end === "done" || end === "failed") return await relay(rule, run, end, response);
      await run.finish(end);
      return response;
    } catch (error) {
      this.#store.onError(error);
      await run.finish(run.end === "retry" ? "retry" : "unknown");
      if (run.end === "retry") throw error;
      return refuse(rule, "key_unknown", "The request broke off while it was running.");
    }
  }

  async #poll(
    key: string | undefined,
    method: string,
    path: string,
    incoming: Incoming<R>,
  ): Promise<Response> {
    const rule = this.#ruleOf(method, path);
    // Nobody was given this address, so it must not show responses to who only knows their keys.
    if (rule.ifRunning !== "accept" || !key) return refuse(rule, "no_such_key", NO_REQUEST);
    const callers = callersOf(rule, await this.#userOf(incoming), incoming.headers);
    const look = {
      fingerprint: { ...ofRoute(method, path), ...guestPart(rule, callers, true) },
      ...callers,
      look: true,
    };
    try {
      const begun = await this.#store.begin(key, look);
      if (begun.state === "done") return replay(rule, begun);
    } catch (error) {
      if (hasCode(error, "key_running")) return accepted(key, method, path);
      if (hasCode(error, "key_unknown")) return refuse(rule, "key_unknown", BROKE_OFF);
      if (!isRefusal(error)) return refuse(rule, "keys_away", AWAY);
    }
    return refuse(rule, "no_such_key", NO_REQUEST);
  }
}

/** A handler may have charged before it met a lock, so only the application can allow a repeat. */
function mayRunAgain(rule: Rule, run: Run, { status }: Response): boolean {
  if (run.end) return run.end === "retry";
  return rule.ifUnknown === "run" || rule.retry.includes(status);
}

function interruptedBy(code: string): string {
  return (
    `The request was interrupted by \`${code}\`, and may be partly done. If its handler is safe ` +
    'to repeat, the service can allow that with `ifUnknown: "run"` in its rule.'
  );
}

interface Asked {
  key: string;
  begin: wire.BeginKey;
  isWhole: boolean;
}

/** Reads a request to its end, so that a caller that disconnects before has begun nothing. */
async function read(
  rule: Rule,
  incoming: Incoming,
  callers: ReturnType<typeof callersOf>,
): Promise<Asked | Response> {
  try {
    const key = readKey(incoming.headers, rule.keyHeader);
    if (callers.caller === undefined && rule.callerRequired) {
      const detail = `The request has none of these: ${rule.caller.join(", ")}.`;
      return refuse(rule, "caller_missing", detail);
    }
    const { parts, isWhole } = fingerprint(
      rule,
      incoming,
      await incoming.read(rule.requestBytesMax),
    );
    const begin = {
      fingerprint: { ...parts, ...guestPart(rule, callers) },
      ...callers,
      lease_ms: rule.leaseMs,
      retain_ms: rule.retainMs,
      wait_ms: rule.waitMs,
      if_unknown: rule.ifUnknown,
    };
    return { key, begin, isWhole };
  } catch (error) {
    if (error instanceof BadCall) return refuse(rule, "key_invalid", messageOf(error));
    if (!(error instanceof BadBody)) throw error;
    const detail =
      error.code === "body_too_long"
        ? `The body of a request with a key has at most ${rule.requestBytesMax} bytes.`
        : "The body broke off. The request did not run.";
    return refuse(rule, error.code, detail);
  }
}

/** The response if the node knows the key, and begins no run. */
function conflict(
  rule: Rule,
  error: unknown,
  asked: Asked,
  { method, path }: Incoming,
): Response | undefined {
  if (!(error instanceof ProblemError)) return undefined;
  switch (error.code) {
    case "key_running":
      if (rule.ifRunning === "accept") return accepted(asked.key, method, splitPath(path)[0]);
      return refuse(rule, "key_running", "A request with the same key is being processed.");
    case "key_unknown":
      return refuse(rule, "key_unknown", BROKE_OFF);
    case "key_reused": {
      // If the whole body counts, its fields were not compared.
      const name = (part: string): string =>
        asked.isWhole && part.startsWith("body /") ? "body" : part;
      const differs = [...new Set(error.problem.differs?.map(name))];
      const detail = `The key was used for a request with another ${differs.join(", ")}.`;
      return refuse(rule, "key_reused", detail, differs);
    }
  }
  return undefined;
}

function accepted(key: string, method: string, path: string): Response {
  const location = `/.handfast/keys/${encodeURIComponent(key)}/${method}${path}`;
  const headers = { location, "retry-after": "1" };
  return Response.json({ state: "running", answer_at: location }, { status: 202, headers });
}
