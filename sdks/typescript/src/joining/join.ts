/** The block of a called service: it is prepared, and the caller commits. */

import { problem } from "../handlers/incoming.js";
import { warn } from "../log.js";
import type { RunOptions } from "../request.js";
import { Run } from "../blocks/run.js";
import type { CalledTransaction, StartsSagas } from "../blocks/transaction.js";
import type { Transport } from "../link/transport.js";
import { Callee, JoinRefused, checkMethod } from "./callee.js";
import { isRefusal } from "./calls.js";
import { type AnyHeaders, JOINED, formatJoined, joinedNone } from "./headers.js";

/** The result of a called service's block. Its work commits if and only if the caller's does. */
export interface Prepared<T> {
  readonly value: T;
  /** The headers that the response must have. */
  readonly headers: Record<string, string>;
}

/** See `Handfast.join`. `onUntouched` is called if the block fails without any branch or doubt. */
export async function runCalled<T>(
  transport: Transport,
  headers: AnyHeaders,
  block: (tx: CalledTransaction & StartsSagas) => T | Promise<T>,
  options: RunOptions,
  onUntouched?: () => void,
): Promise<Prepared<T>> {
  const callee = new Callee(transport, headers, options);
  const run = new Run(callee);
  try {
    const value = await run.prepare(() => block(run.calledTransaction()));
    run.additions.onLateWork(() => void abortForLateWork(callee));
    const names = callee.joinedBranches;
    if (names.size > 0) return { value, headers: { [JOINED]: formatJoined(names) } };
    return { value, headers: Object.fromEntries(joinedNone(headers)) };
  } catch (error) {
    if (onUntouched && !callee.refusal && run.isUntouched) {
      run.additions.onLateWork(() => void abortForLateWork(callee));
      onUntouched();
    }
    throw callee.refusal ?? error;
  } finally {
    await run.end();
  }
}

/** The response has told the caller that all work is prepared, which was not true. */
async function abortForLateWork(callee: Callee): Promise<void> {
  const why = "a called service went on working after its response";
  const { outcome } = await callee.abortAlways(why);
  const end = outcome === "aborted" ? "has aborted" : "may have committed without that work";
  const cure = "Await all work before the handler returns, or start it in `outsideTransaction`.";
  warn("HANDFAST_LATE_WORK", `${why}, and transaction ${callee.gid} ${end}. ${cure}`);
}

/** The response with its whole body, because a stream may still do work, or fail. */
export async function buffered(response: Response): Promise<Response> {
  return new Response(response.body && (await response.arrayBuffer()), response);
}

/**
 * Runs a handler in its caller's transaction. `work` returns a {@link buffered} response.
 * `onUntouched` runs before an error is thrown on, if a 4xx for it may have {@link joinedNone}.
 */
export async function respondJoined(
  transport: Transport,
  { method, headers }: { method?: string | undefined; headers: AnyHeaders },
  work: (tx: CalledTransaction & StartsSagas) => Promise<Response>,
  onUntouched?: () => void,
): Promise<Response> {
  let [refused, isUntouched]: [Response | undefined, boolean] = [undefined, false];
  const block = async (tx: CalledTransaction & StartsSagas): Promise<Response> => {
    const response = await work(tx);
    // The handler may pass on the response of a call of its own.
    response.headers.delete(JOINED);
    if (response.status < 400) return response;
    refused = response;
    throw new Error(`the handler has responded with ${response.status}`);
  };
  try {
    checkMethod(method, headers);
    const prepared = await runCalled(transport, headers, block, {}, () => (isUntouched = true));
    const { value: response } = prepared;
    if (prepared.headers[JOINED] === formatJoined([])) return withoutBranches(response, headers);
    for (const header of Object.entries(prepared.headers)) response.headers.set(...header);
    return response;
  } catch (error) {
    if (error instanceof JoinRefused) return problem(error.problem);
    if (refused) return isUntouched ? withoutBranches(refused, headers) : refused;
    if (isUntouched) onUntouched?.();
    throw error;
  }
}

function withoutBranches(response: Response, request: AnyHeaders): Response {
  // The work of a redirect is at its target, and the caller may not follow it.
  if (response.status < 300 || isRefusal(response.status)) {
    for (const header of joinedNone(request)) response.headers.set(...header);
  }
  return response;
}
