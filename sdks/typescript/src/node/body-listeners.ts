/**
 * The part of a request's body that arrives late is emitted in the scope of its socket. There, a
 * joined pool would give the handler's listeners an ordinary connection, which commits by itself.
 */

import type { IncomingMessage } from "node:http";

import { replaceMethod } from "../session/drivers/driver.js";
import { type Scope, currentScope } from "../session/scope.js";

const EVENTS = ["data", "readable", "end"];

/** Emits each event of the body in the block that listens for it from now on. */
export function keepBodyListenersInBlock(request: IncomingMessage): void {
  const scopes = new Map<unknown, Scope>();
  request.on("newListener", (event: string) => {
    const scope = currentScope();
    if (scope && EVENTS.includes(event)) scopes.set(event, scope);
  });
  replaceMethod(request, "emit", (emit, args) => {
    const scope = scopes.get(args[0]);
    return scope ? scope.run(() => emit(...args)) : emit(...args);
  });
}
