/** `handfast/express`: handlers and middleware for Express. The library is not imported. */

import type { IncomingMessage, ServerResponse } from "node:http";

import type { Handfast } from "./client.js";
import type { Pool } from "./database.js";
import { type KeyOptions, Keys } from "./keys/keys.js";
import { incoming } from "./node/request.js";
import { Outgoing } from "./node/response.js";
import { makeSteps, type StepOptions, type Steps } from "./steps.js";

export { runOf } from "./keys/keys.js";
export { keepBody } from "./node/request.js";
export { LATER, Refusal } from "./steps.js";

/** A request of Express. */
export type Request = IncomingMessage & { params?: Record<string, string | string[]> };

/** A handler or middleware of Express. */
export type Handler = (
  request: IncomingMessage,
  response: ServerResponse,
  next: (error?: unknown) => void,
) => void;

/** The handlers for Handfast's calls. An error of the work goes to Express's error handlers. */
export function steps<P extends Pool>(options: StepOptions<P>): Steps<P, Request, Handler> {
  return makeSteps<P, Request, Handler>(options, (answer) => (request, response, next) => {
    answer(incoming(request))
      .then((answered) => new Outgoing(response).send(answered))
      .catch(next);
  });
}

/** Middleware that runs what follows it once for each idempotency key. */
export function idempotency(hf: Handfast, options: KeyOptions): Handler {
  const keys = new Keys(hf, options);
  return (request, response, next) => {
    const outgoing = new Outgoing(response);
    const answer = keys.answer(incoming(request), () => outgoing.capture(next));
    if (answer) answer.then((answered) => outgoing.send(answered)).catch(next);
    else next();
  };
}
