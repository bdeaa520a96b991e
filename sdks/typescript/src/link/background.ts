/** The calls of an application's start-up, for the option `startWithoutNode`. */

import { setTimeout as delay } from "node:timers/promises";

import { messageOf } from "../errors.js";
import { warn } from "../log.js";
import { withoutScope } from "../session/scope.js";
import { Backoff } from "./backoff.js";
import { isOutage } from "./retry.js";
import type { Transport } from "./transport.js";

/** The result of a call, or else its further attempts. */
type StartUpResult<T> = { value: T } | { pending: Promise<T> };

/** Tries each address once. Any response of an active node will do, also a refusal. */
async function checkNode(transport: Transport, signal?: AbortSignal): Promise<void> {
  const call = await transport.call("GET", "/v1/sagas", { timeoutMs: 0, signal });
  if ((call.answer?.status ?? 503) >= 500) transport.result(call, "GET");
}

/** Warns that `subject` waits, if the node is down. It throws only if `signal` aborts. */
export async function warnIfNodeIsDown(
  transport: Transport,
  subject: string,
  signal?: AbortSignal,
): Promise<void> {
  await checkNode(transport, signal).catch((error: unknown) => {
    signal?.throwIfAborted();
    warnOfWait(subject, error);
  });
}

function warnOfWait(subject: string, error: unknown): void {
  warn("HANDFAST_NODE_DOWN", `${subject} waits for the node: ${messageOf(error)}`);
}

/**
 * Makes a call that is safe to repeat. With `startWithoutNode` and a node that is down, it returns
 * at once, and repeats the call in the background. `pending` rejects if the node then refuses it,
 * which ends the process unless that is handled.
 */
export async function callAtStartUp<T>(
  transport: Transport,
  subject: string,
  call: () => Promise<T>,
): Promise<StartUpResult<T>> {
  if (!transport.startsWithoutNode) return { value: await call() };
  // The call's own retries would hold up the start, and keep the process alive.
  const attempt = (): Promise<T> => checkNode(transport).then(call);
  try {
    return { value: await attempt() };
  } catch (error) {
    if (!isOutage(error)) throw error;
    warnOfWait(subject, error);
    return { pending: withoutScope(() => repeat(subject, attempt)) };
  }
}

async function repeat<T>(subject: string, attempt: () => Promise<T>): Promise<T> {
  for (const backoff = new Backoff(50, 1000); ;) {
    await delay(backoff.pause(), undefined, { ref: false });
    try {
      return await attempt();
    } catch (error) {
      if (isOutage(error)) continue;
      console.error(`Handfast: ${subject} has failed: ${messageOf(error)}`);
      throw error;
    }
  }
}
