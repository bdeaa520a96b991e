/**
 * A joined response is sent only after its handler has returned. So the handler's own listeners for
 * the end of the response run when it has written the end: their work is then in the transaction,
 * and `await pipeline(…, response)` does not wait for ever.
 */

import type { ServerResponse } from "node:http";

import { currentScope } from "../session/scope.js";

const EVENTS = ["finish", "close"];
const FLAGS = ["writableEnded", "writableFinished"];

type Listener = () => void;

/** Notes the listeners that a block adds from now on. The result removes them, and runs them. */
export function collectEndListeners(response: ServerResponse): () => void {
  const added = new Set<Listener>();
  const note = (event: string, listener: Listener): void => {
    if (EVENTS.includes(event) && currentScope()) added.add(listener);
  };
  response.on("newListener", note);
  return () => {
    response.off("newListener", note);
    // Otherwise a listener for `close` would think that the caller has disconnected.
    for (const flag of FLAGS) {
      Object.defineProperty(response, flag, { configurable: true, value: true });
    }
    try {
      for (const event of EVENTS) {
        for (const listener of response.listeners(event) as Listener[]) {
          if (added.has(listener)) listener.call(response.off(event, listener));
        }
      }
    } finally {
      for (const flag of FLAGS) Reflect.deleteProperty(response, flag);
    }
  };
}
