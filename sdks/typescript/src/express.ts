/** `handfast/express`: handlers and middleware for Express. The library is not imported. */

import type { IncomingMessage, ServerResponse } from "node:http";

import type { Handfast } from "./client.js";
import type { Pool } from "./database.js";
import { ProblemError } from "./errors.js";
import { errorResponse } from "./handlers/error-response.js";
import { isRefusal } from "./joining/calls.js";
import { joinedNone } from "./joining/headers.js";
import { buffered, respondJoined } from "./joining/join.js";
import { type KeyOptions, Keys, runOf } from "./keys/keys.js";
import { keepBodyListenersInBlock } from "./node/body-listeners.js";
import { collectEndListeners } from "./node/end-listeners.js";
import { lastErrorHandler } from "./node/last-error-handler.js";
import { incoming, pathOf } from "./node/request.js";
import { Outgoing } from "./node/response.js";
import { replaceMethod } from "./session/drivers/driver.js";
import { makeSteps, type StepOptions, type Steps } from "./handlers/steps.js";
import type { CalledTransaction, StartsSagas } from "./blocks/transaction.js";

export { LATER, Refusal } from "./handlers/answers.js";
export { RetryLater } from "./handlers/retry-later.js";
export { runOf } from "./keys/keys.js";
export { keepBody } from "./node/request.js";

const LATE_STATUS = "the handler has set an error status after its response had begun";

/** A request of Express. */
export type Request = IncomingMessage & { params?: Record<string, string | string[]> };

/** A handler or middleware of Express. */
export type Handler = (
  request: IncomingMessage,
  response: ServerResponse,
  next: (error?: unknown) => void,
) => void;

/** The handlers for Handfast's calls. No error of the work reaches Express's error handlers. */
export function steps<P extends Pool>(options: StepOptions<P>): Steps<P, Request, Handler> {
  return makeSteps<P, Request, Handler>(options, (answer, isOwn) => (request, response, next) => {
    if (isOwn && !isOwn(pathOf(request))) return next();
    answer(incoming(request))
      .then((answered) => new Outgoing(response).send(answered))
      .catch(next);
  });
}

/** Middleware that runs what follows it once for each idempotency key. */
export function idempotency<R extends IncomingMessage = IncomingMessage>(
  hf: Handfast,
  options: KeyOptions<R>,
): Handler {
  const keys = new Keys(hf, options);
  const respondToTemporary = errorHandler();
  const handleErrorsOf = lastErrorHandler((error, request, response, next) => {
    const passOn = () => next(withoutNodeStatus(error, request));
    if (!keys.handlesErrorsOf(incoming(request))) return passOn();
    respondToTemporary(error, request, response, passOn);
  });
  return (request, response, next) => {
    const received = incoming(request as R);
    handleErrorsOf(request);
    const outgoing = new Outgoing(response);
    const answer = keys.answer(received, () => outgoing.capture(next));
    if (answer) answer.then((answered) => outgoing.send(answered)).catch(next);
    else next();
  };
}

/**
 * Express's own error handler responds with an error's `status`. The node's 400 or 409 for one call
 * of the handler would free the key, as if the whole request had had no effect.
 */
function withoutNodeStatus(error: unknown, request: IncomingMessage): unknown {
  if (!(error instanceof ProblemError) || !runOf(request)) return error;
  return new Error(`the handler has failed: ${error.message}`, { cause: error });
}

/**
 * An error handler that responds to `lock_held` with 409 and to `busy` with 429, and passes other
 * errors on. Under an idempotency key, the middleware sends 500 `key_unknown` instead, unless its
 * rule lets the handler run again.
 */
export function errorHandler(): (error: unknown, ...rest: Parameters<Handler>) => void {
  return (error, _request, response, next) => {
    const problem = errorResponse(error);
    if (!problem || response.headersSent) return next(error);
    problem
      .text()
      .then((body) =>
        response.writeHead(problem.status, Object.fromEntries(problem.headers)).end(body),
      )
      .catch(next);
  };
}

/**
 * Wraps a handler, so that it works in its caller's transaction. The response is held back until
 * the work is prepared; after an error or a status of 400 or more, the work is rolled back.
 */
export function joining<R extends IncomingMessage, S extends ServerResponse>(
  hf: Handfast,
  handler: (tx: CalledTransaction & StartsSagas, request: R, response: S) => unknown,
): (request: R, response: S, next: (error?: unknown) => void) => void {
  return (request, response, next) => {
    const outgoing = new Outgoing(response);
    const work = async (tx: CalledTransaction & StartsSagas): Promise<Response> => {
      keepBodyListenersInBlock(request);
      const runEndListeners = collectEndListeners(response);
      const written = outgoing
        .capture(() => undefined)
        .then(buffered)
        .then((whole) => (runEndListeners(), whole));
      // Both, because a handler may go on working after its response, or respond in a callback.
      const running = (async () => await handler(tx, request, response))();
      const [whole] = await Promise.all([written, running]);
      if (whole.status < 400 && response.statusCode >= 400) throw new Error(LATE_STATUS);
      return whole;
    };
    let isUntouched = false;
    respondJoined(hf.transport, request, work, () => (isUntouched = true))
      .then((answered) => outgoing.send(answered))
      .catch((error: unknown) => {
        outgoing.discard();
        if (isUntouched) reportNoBranches(request, response);
        // Express would take a falsy value for success.
        next(error || new Error("the handler has failed"));
      });
  };
}

/** A handler can also say no by throwing, and then an error handler chooses the status. */
function reportNoBranches(request: IncomingMessage, response: ServerResponse): void {
  replaceMethod(response, "writeHead", (writeHead, args) => {
    if (isRefusal(Number(args[0]))) {
      for (const header of joinedNone(request.headers)) response.setHeader(...header);
    }
    return writeHead(...args);
  });
}
