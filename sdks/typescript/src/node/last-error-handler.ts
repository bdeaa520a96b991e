/**
 * Express hands an error only to what comes later, so a middleware never sees the errors of the
 * routes behind it. It can still add an error handler after all of the application's own.
 */

import type { IncomingMessage, ServerResponse } from "node:http";

type ErrorHandler = (
  error: unknown,
  request: IncomingMessage,
  response: ServerResponse,
  next: (error?: unknown) => void,
) => void;

interface Application {
  /** The application in which this one is mounted. */
  parent?: Application;
  use?: (handler: ErrorHandler) => unknown;
}

/** Returns a function that sends a request's unhandled errors to `handler`. */
export function lastErrorHandler(handler: ErrorHandler): (request: IncomingMessage) => void {
  const applications = new WeakSet<Application>();
  const requests = new WeakSet<IncomingMessage>();
  const forChosenRequests: ErrorHandler = (error, request, response, next) =>
    requests.has(request) ? handler(error, request, response, next) : next(error);
  return (request) => {
    requests.add(request);
    let { app } = request as { app?: Application };
    while (app?.parent) app = app.parent;
    if (!app?.use || applications.has(app)) return;
    applications.add(app);
    app.use(forChosenRequests);
  };
}
