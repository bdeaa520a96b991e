/** Accepts a call of Handfast, and turns the result of its work into a response. */

import { BarrierError } from "./barrier-row.js";
import type * as barrier from "../barrier.js";
import { BadCall, type CallKind, readCall, type ServiceCall } from "../call.js";
import { type DescribeError, described } from "./describe-error.js";
import { UsageError } from "../errors.js";
import { FencedOff } from "../fence.js";
import { BadBody, type Incoming, type ProblemParts, problem } from "./incoming.js";
import { parseJson, stringifyJson } from "../json.js";
import { logFailure } from "../log.js";
import { RetryLater } from "./retry-later.js";
import { BadSignature, type Secrets, type SignedRequest, verifySignature } from "./signature.js";

const DESCRIPTION_LENGTH_MAX = 700;

/** Which calls are accepted. */
export interface CallSettings {
  /** The resource's signing secret. `false` if only Handfast can reach the service. */
  readonly secret: Secrets | false;
  /** How far the time of signing may be from now. Default 5 minutes. */
  readonly toleranceMs?: number;
  /** The start of the path that a proxy or framework removes, such as `/api`. It is signed too. */
  readonly rootPath?: string;
  /** The longest body of a call. Default 2 MiB. */
  readonly bodyBytesMax?: number;
  /** Gets each error that fails a call with 500. By default, its stack is printed. */
  readonly onError?: (error: unknown, call: ServiceCall | undefined) => unknown;
  /** Gives the text that the node gets for such an error, besides its name. */
  readonly describeError?: DescribeError;
}

/** Return it from a work that has only stored a job. The call gets 202, and counts as not done. */
export const LATER = Symbol.for("handfast.later");

/** Refuses a call for business reasons, with `answer` as JSON. Its changes are rolled back. */
export class Refusal extends Error {
  override readonly name = "Refusal";

  constructor(readonly answer: unknown = {}) {
    super("the call is refused");
  }
}

/** A handler, whichever framework calls it. */
export type Answer<R extends object> = (incoming: Incoming<R>) => Promise<Response>;

/** The values of `Handfast-Answer`. Without it, a response may be a framework's or a gateway's. */
type Mark = "done" | "refused" | "in-progress" | "not-started" | "failed" | "rejected";

/** Hears the name of each function before it runs, for the response after a failure. */
export type OnFunction = (name: string | undefined) => void;

/** The work of a call that has passed its check. */
export type CallWork = (onFunction: OnFunction) => Promise<Response>;

/** Checks a call, and returns its work. Only the check can reject the call, with `BadCall`. */
export type CallCheck<R extends object> = (
  call: ServiceCall,
  body: Uint8Array,
  incoming: Incoming<R>,
) => CallWork;

/**
 * Lets only calls of Handfast through, and answers them itself. No error reaches the framework,
 * whose status for it could pass for a refusal or a success.
 */
export function accepting<R extends object>(
  settings: CallSettings,
  check: CallCheck<R>,
): Answer<R> {
  const { bodyBytesMax = 2 << 20, onError = logFailure } = settings;
  return async (incoming) => {
    let call: ServiceCall | undefined;
    let work: CallWork | undefined;
    let functionName: string | undefined;
    try {
      const body = await incoming.read(bodyBytesMax);
      checkSignature(settings, { ...incoming, body });
      call = readCall(incoming.headers);
      work = check(call, body, incoming);
      return await work((name) => (functionName = name));
    } catch (error) {
      if (error instanceof RetryLater) return respondToRetryLater(error);
      const rejected = work ? undefined : rejection(error);
      if (rejected) return marked("rejected", rejected);
      void (async () => await onError(error, call))().catch(() => logFailure(error, call));
      const response = marked("failed", failure(error, settings.describeError));
      if (functionName) response.headers.set("handfast-function", encodeURIComponent(functionName));
      return response;
    }
  };
}

/** The node may reach one process both through the proxy and directly. */
function checkSignature(settings: CallSettings, request: SignedRequest): void {
  const { secret, rootPath, toleranceMs } = settings;
  if (secret === false) return;
  try {
    verifySignature(secret, request, { toleranceMs });
  } catch (error) {
    if (!rootPath) throw error;
    const path = rootPath.replace(/^\/?/, "/").replace(/\/$/, "") + request.path;
    verifySignature(secret, { ...request, path }, { toleranceMs });
  }
}

function marked(mark: Mark, response: Response): Response {
  response.headers.set("handfast-answer", mark);
  return response;
}

/** The text of the application's errors may hold its secrets, so the node gets only the hook's. */
function failure(error: unknown, describe: DescribeError | undefined): Response {
  const isOwn = error instanceof UsageError || error instanceof BarrierError;
  const text = describe && described(describe, error);
  // A buffer replaces the half of a surrogate pair that the cut may leave.
  const quote = text ? `: ${Buffer.from(text.slice(0, DESCRIPTION_LENGTH_MAX)).toString()}` : "";
  const name = error instanceof Error ? error.name : "an error";
  return problem({
    status: 500,
    code: "handler_failed",
    title: "The call has failed.",
    detail: isOwn && !describe ? error.message : `it has thrown ${name}${quote}`,
    cure: "Read the stack in the service's log. To refuse a call, throw `Refusal`.",
  });
}

function rejection(error: unknown): Response | undefined {
  if (error instanceof BadSignature) {
    const cure =
      "Give both sides the same signing secret and the right time. " +
      "If a proxy removes the start of the path, give that as `rootPath`.";
    const title = "The call is not signed.";
    return problem({ status: 401, code: "bad_signature", title, detail: error.message, cure });
  } else if (error instanceof BadCall) {
    const cure = "Let Handfast make the call, and check the branch's routes, body and fence.";
    const title = "The request is no valid call.";
    return problem({ status: 400, code: "bad_call", title, detail: error.message, cure });
  } else if (error instanceof BadBody) {
    const isLong = error.code === "body_too_long";
    const cure = isLong ? "Send less, or raise `bodyBytesMax`." : "Send the call again.";
    const [status, title] = [isLong ? 413 : 408, "The body was not read."];
    return problem({ status, code: error.code, title, detail: error.message, cure });
  }
  return undefined;
}

/** The JSON of a body; `undefined` if it is empty. */
export function decode(body: Uint8Array): unknown {
  try {
    return body.length > 0 ? parseJson(Buffer.from(body).toString()) : undefined;
  } catch {
    throw new BadCall("the body is not JSON");
  }
}

/** Throws if a function has not run at all, because it is a generator. */
export function refuseGenerator(returned: unknown): void {
  const type = Object.prototype.toString.call(returned);
  if (type === "[object Generator]" || type === "[object AsyncGenerator]") {
    throw new UsageError("the function returns a generator, which nobody runs: remove its `*`");
  }
}

/** An error of another realm is no `Error` here. */
function isError(value: unknown): boolean {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

/** Checks an item of a returned list, which may come from `Promise.allSettled`. */
function checkItem(item: unknown, kind: CallKind, isOutput: boolean): void {
  checkReturned(item, kind, isOutput);
  if (typeof item !== "object" || item === null || !("status" in item)) return;
  if (Object.keys(item).length !== 2) return;
  if (item.status === "fulfilled" && "value" in item) checkReturned(item.value, kind, isOutput);
  // An output may be data of the same form, such as the verdicts on a list of claims.
  if (item.status === "rejected" && "reason" in item && (!isOutput || isError(item.reason))) {
    throw new UsageError(
      "the function returns a rejection from `Promise.allSettled`: throw its `reason`, or leave " +
        "it out if the failure does not matter",
      { cause: item.reason },
    );
  }
}

/** Returns the value of a function, unless it shows that the work was not done. */
export function checkReturned(
  value: unknown,
  kind: CallKind,
  isOutput = kind === "do" || kind === "try",
): unknown {
  if (Array.isArray(value)) for (const item of value) checkItem(item, kind, isOutput);
  if (value instanceof Refusal) throw new UsageError("the function returns a `Refusal`: throw it");
  const type = Object.prototype.toString.call(value);
  // As after `.catch((error) => error)`.
  if (isError(value)) {
    throw new UsageError("the function returns an error, which is no output: throw it");
  }
  refuseGenerator(value);
  if (typeof value === "function") throw new UsageError("the function returns a function: call it");
  const { error, subscribe, lift } = Object(value) as Record<string, unknown>;
  // As in `{ data, error }`. In an output, a later step can look at it.
  if (!isOutput && isError(error)) {
    throw new UsageError("the function's result has an `error`: throw it", { cause: error });
  }
  if (typeof subscribe === "function" && typeof lift === "function") {
    throw new UsageError(
      "the function returns an Observable, which nobody runs: use `lastValueFrom`",
    );
  }
  // Libraries have their own classes for the result of `fetch`.
  if (type !== "[object Response]") return value;
  const { status } = value as Response;
  const isGone = ["undo", "cancel"].includes(kind) && [404, 410].includes(status);
  if (status < 400 || isGone) return value;
  throw new UsageError(
    `the function returns a \`Response\` with the status ${status}: check the status, and ` +
      "return an output, or throw `Refusal` or an error",
  );
}

/** JSON has nothing of a plain error, so its message stands for it. */
function bodyOf({ answer }: Refusal): unknown {
  return answer instanceof Error && stringifyJson(answer) === "{}" ? answer.message : answer;
}

/** Runs the work of a call, and turns its result or refusal into what the barrier records. */
export async function verdict(
  work: () => Promise<unknown>,
): Promise<barrier.Verdict | barrier.Accepted> {
  const encode = (value: unknown): Uint8Array =>
    Buffer.from(value === undefined ? "" : stringifyJson(value));
  try {
    const value = await work();
    return value === LATER ? { result: "accepted" } : { result: "done", answer: encode(value) };
  } catch (error) {
    if (error instanceof Refusal) return { result: "refused", answer: encode(bodyOf(error)) };
    if (!(error instanceof FencedOff)) throw error;
    return { result: "refused", answer: encode({ code: "fenced_off", detail: error.message }) };
  }
}

/** After 425 the node calls again, without counting an attempt or slowing other calls. */
export function respondLater(
  mark: "in-progress" | "not-started",
  parts: Omit<ProblemParts, "status">,
  afterMs = 500,
): Response {
  const response = problem({ ...parts, status: 425, retryable: true });
  response.headers.set("retry-after", String(afterMs / 1000));
  return marked(mark, response);
}

/** With `not-started`, an abort would skip the undo of what the function has done so far. */
function respondToRetryLater({ afterMs }: RetryLater): Response {
  const [title, detail] = ["The function cannot run now.", "it has thrown RetryLater"];
  const cure = "Call again after the time in Retry-After.";
  return respondLater("in-progress", { code: "retry_later", title, detail, cure }, afterMs);
}

/** The response for a result of the barrier. */
export function respond(settled: barrier.Settled): Response {
  const refuse = (status: number, code: string, title: string, detail: string): Response =>
    marked(status === 409 ? "refused" : "failed", problem({ status, code, title, detail }));
  switch (settled.result) {
    case "done":
    case "refused": {
      const { result, answer } = settled;
      const status = result === "done" ? 200 : 409;
      if (answer.length === 0) return marked(result, new Response(null, { status }));
      const headers = { "content-type": "application/json" };
      return marked(result, new Response(Buffer.from(answer), { status, headers }));
    }
    case "accepted":
      return marked("done", new Response(null, { status: 202 }));
    case "empty":
      return marked("done", new Response(null));
    case "late":
      return refuse(409, "late_call", "The call is too late.", "it came after its undo or cancel");
    case "missing":
      return refuse(
        412,
        "no_try",
        "There is nothing to confirm.",
        "no try of this branch was done",
      );
    case "contradicted": {
      const detail = "confirm and cancel came for the same branch";
      return refuse(412, "contradicted", "The branch has ended the other way.", detail);
    }
  }
}
