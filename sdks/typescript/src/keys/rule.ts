/** Which requests need an idempotency key, and what makes two of them the same. */

/** How requests with an idempotency key are treated. */
export interface KeyRule {
  /** `POST /payments/{id}`, `/files/{*path}` or a method alone. Default: all requests. */
  readonly route?: string;
  /** Whether requests without a key are refused. They pass by default. */
  readonly keyRequired?: boolean;
  /** The header with the key. Default `Idempotency-Key`. */
  readonly keyHeader?: string;
  /**
   * The headers that identify the caller; `cookie:session` is one cookie. With `["nobody"]`, all
   * requests share one set of keys. Default: the middleware's `caller`.
   */
  readonly caller?: readonly string[];
  /** Whether requests with none of these are refused. By default they count as one caller. */
  readonly callerRequired?: boolean;
  /** Headers that must match in a repeated request. */
  readonly headers?: readonly string[];
  /** JSON pointers to the only fields of the body that must match. Default: the whole body. */
  readonly fields?: readonly string[];
  /** How long a request waits while the same one runs. Default 30 s. */
  readonly waitMs?: number;
  /** After that wait: 409 (default), or 202 with an address at which the response will be. */
  readonly ifRunning?: "refuse" | "accept";
  /** Whether a request runs again if its earlier outcome is unknown. Default: it is refused. */
  readonly ifUnknown?: "refuse" | "run";
  /** Whether requests run while the node is unavailable. They may then run twice. */
  readonly runWithoutStore?: boolean;
  /** Further statuses that are stored. */
  readonly keep?: readonly number[];
  /** Further statuses after which the request may be tried again. */
  readonly retry?: readonly number[];
  /** Further response headers that are not stored. */
  readonly secretHeaders?: readonly string[];
  /** How long responses are kept. Default: the node's setting. */
  readonly retainMs?: number;
  /** How long a request counts as running after its process has died. Default: the node's. */
  readonly leaseMs?: number;
  /** The longest body of a request with a key. Default 2 MiB. */
  readonly requestBytesMax?: number;
  /** The longest body of a response that is stored. Default 1 MiB. */
  readonly responseBytesMax?: number;
  /** The address of your documentation of keys, sent with each refusal. */
  readonly docs?: string;
}

type Times = "retainMs" | "leaseMs";
type Filled = Required<Omit<KeyRule, Times>> & Pick<KeyRule, Times>;

/** A rule with its defaults and its parsed route. */
export interface Rule extends Filled {
  readonly method: string | undefined;
  readonly parts: readonly Part[] | undefined;
}

const ANY = Symbol("one segment");
const REST = Symbol("all further segments");
type Part = string | typeof ANY | typeof REST;

const DEFAULTS: Filled = {
  route: "",
  keyRequired: false,
  keyHeader: "Idempotency-Key",
  caller: [],
  callerRequired: false,
  headers: [],
  fields: [],
  waitMs: 30_000,
  ifRunning: "refuse",
  ifUnknown: "refuse",
  runWithoutStore: false,
  keep: [],
  retry: [],
  secretHeaders: [],
  retainMs: undefined,
  leaseMs: undefined,
  requestBytesMax: 2 << 20,
  responseBytesMax: 1 << 20,
  docs: "",
};

/** HTTP allows any word, but a rule for `PSOT` would never apply. */
const METHOD =
  /^(POST|PUT|PATCH|DELETE|COPY|MOVE|(UN)?LINK|(UN)?LOCK|MERGE|MKCOL|PROPPATCH|PURGE)$/;
const HEADER = /^[\w!#$%&'*+.^`|~-]+$/;
const COOKIE = /^cookie:\s*[^\s=;,]+$/i;

const NOBODY = "nobody";
const NO_CALLER =
  "idempotency keys need to know who the caller is, or one client could get another's response, " +
  "and a repeat could run again: give the option `user`, a function that returns the user's id; " +
  'or name the headers, as in `caller: ["x-api-key"]`; or say `caller: ["nobody"]`';

/** Who the callers are, for requests whose rule does not say. */
export interface Callers {
  readonly caller: readonly string[] | undefined;
  readonly hasUser: boolean;
}

/**
 * Checks the rules, and returns the function that finds the rule of a request.
 *
 * @throws TypeError also if some requests have no declared caller.
 */
export function compile(
  given: readonly KeyRule[],
  callers: Callers,
): (method: string, path: string) => Rule {
  const forAllRoutes = given.find(({ route }) => !route)?.caller;
  // Never cookies, because any of them can change between two attempts.
  const besideUser = callers.hasUser ? ["authorization"] : undefined;
  const caller = callers.caller ?? forAllRoutes ?? besideUser;
  if (!caller) throw new TypeError(NO_CALLER);
  const rules = given.map((rule) => check({ ...rule, caller: rule.caller ?? caller }));
  const fallback = check({ caller });
  for (const [index, rule] of rules.entries()) {
    const earlier = rules.slice(0, index).find((other) => hides(other, rule));
    if (earlier) {
      throw bad(rule, "route", `it never applies, because ${name(earlier)} comes first`);
    }
  }
  return (method, path) => rules.find((rule) => applies(rule, method, path)) ?? fallback;
}

/** Checks the exempt routes, and returns the function that tells whether a request has one. */
export function compileExempt(
  routes: readonly string[],
): (method: string, path: string) => boolean {
  const isRoute = (route: unknown) => typeof route === "string" && route.trim() !== "";
  if (!Array.isArray(routes) || !routes.every(isRoute)) {
    throw new TypeError('`exempt` must be a list of routes, such as ["POST /login"]');
  }
  const rules = routes.map((route: string) => check({ route }));
  return (method, path) => rules.some((rule) => applies(rule, method, path));
}

function applies(rule: Rule, method: string, path: string): boolean {
  return (rule.method ?? method) === method && (!rule.parts || fits(rule.parts, path));
}

/** The segments of a path in lower case, however many slashes are around them. */
export function segments(path: string): string[] {
  return path.toLowerCase().split("/").filter(Boolean);
}

/** The text without its percent-encoding, or `undefined` if that is broken. */
export function decoded(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}

function name({ route }: KeyRule): string {
  return route ? `the rule for \`${route}\`` : "the rule without `route`";
}

function bad(rule: KeyRule, field: string, why: string): TypeError {
  return new TypeError(`${name(rule)}: \`${field}\` is wrong: ${why}`);
}

function check(given: KeyRule): Rule {
  const rule = { ...DEFAULTS, ...given };
  const each = <T>(
    field: string,
    all: readonly T[],
    is: (one: T) => boolean,
    why: string,
  ): void => {
    for (const one of all) if (!is(one)) throw bad(rule, field, `\`${String(one)}\` ${why}`);
  };
  for (const field of Object.keys(given)) {
    if (!(field in DEFAULTS)) throw bad(rule, field, "a rule has no such field");
  }
  for (const field of ["keyHeader", "headers", "secretHeaders"] as const) {
    each(field, [rule[field]].flat(), (one) => HEADER.test(one), "is not the name of a header");
  }
  const isSource = (one: string): boolean => HEADER.test(one) || COOKIE.test(one);
  if (!Array.isArray(rule.caller)) throw bad(rule, "caller", "it must be a list of headers");
  each("caller", rule.caller, isSource, "is not the name of a header or of one cookie");
  each("fields", rule.fields, (one) => one.startsWith("/"), "does not begin with `/`");
  for (const field of ["keep", "retry"] as const) {
    each(field, rule[field], (one) => one >= 200 && one < 600, "is not a status from 200 to 599");
  }
  each("retry", rule.retry, (one) => !rule.keep.includes(one), "is in `keep`, too");
  const names = [...rule.headers, ...rule.fields];
  if (names.length > 24 || names.some((one) => Buffer.byteLength(one) > 150)) {
    throw bad(rule, "fields", "with `headers`, 24 names of 150 bytes fit");
  }
  const caller = rule.caller.filter((one: string) => one.toLowerCase() !== NOBODY);
  if (caller.length > 0 && caller.length < rule.caller.length) {
    throw bad(rule, "caller", "`nobody` cannot stand beside a header");
  }
  if (rule.callerRequired && caller.length === 0) {
    throw bad(rule, "caller", "it names no header, but a caller is required");
  }
  return { ...rule, caller, ...route(rule) };
}

function route(rule: Filled): Pick<Rule, "method" | "parts"> {
  const [, method, path = ""] = /^([^/ ]+)? *(.*)$/s.exec(rule.route) ?? [];
  if (method !== undefined && !METHOD.test(method)) {
    throw bad(rule, "route", `\`${method}\` is not a method that changes something, such as POST`);
  }
  if (path === "") return { method, parts: undefined };
  if (!path.startsWith("/")) throw bad(rule, "route", `\`${path}\` does not begin with \`/\``);
  const parts = segments(path.trim()).map((part): Part => {
    if (/^\{.*\}$/.test(part)) return part.startsWith("{*") ? REST : ANY;
    if (!/^:|[{}?#*<>]/.test(part)) return (decoded(part) ?? part).toLowerCase();
    const cure = "write `{id}` for one part, or `{*rest}` for the rest";
    throw bad(rule, "route", `\`${part}\` is no pattern here: ${cure}`);
  });
  if (parts.slice(0, -1).includes(REST)) throw bad(rule, "route", "nothing can follow `{*…}`");
  return { method, parts };
}

/** Many routers take `/pay/`, `//pay`, `/Pay` and `/p%61y` for `/pay`, so its rule does too. */
function fits(parts: readonly Part[], path: string): boolean {
  const given = segments(path);
  for (const [index, part] of parts.entries()) {
    const segment = given[index];
    if (part === REST) return segment !== undefined || path.endsWith("/");
    if (segment === undefined) return false;
    if (part !== ANY && part !== segment && part !== decoded(segment)?.toLowerCase()) return false;
  }
  return given.length === parts.length;
}

function hides(earlier: Rule, rule: Rule): boolean {
  const hasPaths = !earlier.parts || (!!rule.parts && covers(earlier.parts, rule.parts));
  return hasPaths && (earlier.method ?? rule.method) === rule.method;
}

function covers([one, ...all]: readonly Part[], [other, ...some]: readonly Part[]): boolean {
  if (one === undefined || other === undefined) return one === other;
  return one === REST || ((one === other || (one === ANY && other !== REST)) && covers(all, some));
}
