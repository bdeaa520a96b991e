/**
 * Node.js compiles the parser of `fetch` during the first connection of a process. If the other
 * side closes the connection meanwhile, `fetch` does not notice, and its request never ends.
 * A proxy closes connections so quickly while the node behind it is starting.
 */

import { subscribe } from "node:diagnostics_channel";

import type { Stopper } from "./responses.js";

/** The message of undici for a connection that is ready. */
interface Connected {
  connectParams?: { host?: string };
  socket?: { destroyed?: boolean };
}

/** The running attempts, with their URLs. */
const attempts = new Map<Stopper, string>();
let isSubscribed = false;

function stopIfClosed(message: unknown): void {
  const { connectParams, socket } = message as Connected;
  if (!socket?.destroyed) return;
  // The message names no request. But no attempt can have been sent before the parser was ready.
  for (const [attempt, url] of attempts) {
    if (new URL(url).host === connectParams?.host) attempt.stop(new Error("other side closed"));
  }
}

/** Stops the attempt if its connection has closed unnoticed. Returns the end of that watch. */
export function watchConnection(url: string, attempt: Stopper): () => void {
  if (!isSubscribed) subscribe("undici:client:connected", stopIfClosed);
  isSubscribed = true;
  attempts.set(attempt, url);
  return () => attempts.delete(attempt);
}
