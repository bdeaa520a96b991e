/** `handfast/web`: handlers and middleware for frameworks that use `Request` and `Response`. */

import type { Handfast } from "./client.js";
import type { Pool } from "./database.js";
import { UsageError } from "./errors.js";
import { errorResponse } from "./handlers/error-response.js";
import { BadBody, type Incoming } from "./handlers/incoming.js";
import { buffered, respondJoined } from "./joining/join.js";
import { type KeyOptions, Keys } from "./keys/keys.js";
import { makeSteps, type StepOptions, type Steps } from "./handlers/steps.js";
import type { CalledTransaction, StartsSagas } from "./blocks/transaction.js";

export { LATER, Refusal } from "./handlers/answers.js";
export { RetryLater } from "./handlers/retry-later.js";
export { errorResponse } from "./handlers/error-response.js";
export { runOf } from "./keys/keys.js";

/** A handler of requests. */
export type Handler = (request: Request) => Promise<Response>;

/** The handlers for Handfast's calls. They respond to an error of the work themselves. */
export function steps<P extends Pool>(options: StepOptions<P>): Steps<P, Request, Handler> {
  return makeSteps<P, Request, Handler>(
    options,
    (answer) => (request) => answer(incoming(request)),
  );
}

/** Wraps a handler, so that it runs once for each idempotency key. */
export function idempotency<R extends Request, Rest extends unknown[]>(
  hf: Handfast,
  options: KeyOptions<R>,
  handler: (request: R, ...rest: Rest) => Response | Promise<Response>,
): (request: R, ...rest: Rest) => Promise<Response> {
  const keys = new Keys(hf, options);
  return (request, ...rest) => {
    const received = incoming(request);
    const work = async (): Promise<Response> => {
      try {
        return await handler(request, ...rest);
      } catch (error) {
        const response = keys.handlesErrorsOf(received) ? errorResponse(error) : undefined;
        if (!response) throw error;
        return response;
      }
    };
    return keys.answer(received, work) ?? work();
  };
}

/**
 * Wraps a handler, so that it works in its caller's transaction. The work is prepared before the
 * response is returned; after an error or a status of 400 or more, it is rolled back.
 */
export function joining<R extends Request, Rest extends unknown[]>(
  hf: Handfast,
  handler: (
    tx: CalledTransaction & StartsSagas,
    request: R,
    ...rest: Rest
  ) => Response | Promise<Response>,
): (request: R, ...rest: Rest) => Promise<Response> {
  return (request, ...rest) =>
    respondJoined(hf.transport, request, async (tx) =>
      buffered(await handler(tx, request, ...rest)),
    );
}

function incoming<R extends Request>(request: R): Incoming<R> {
  return {
    request,
    method: request.method,
    path: request.url.replace(/^[^/]*\/\/[^/]*|#.*$/g, ""),
    headers: request.headers,
    read: (bytesMax) => read(request, bytesMax),
    isGone: () => request.signal.aborted,
  };
}

async function read(request: Request, bytesMax: number): Promise<Uint8Array> {
  if (Number(request.headers.get("content-length")) > bytesMax) throw new BadBody("body_too_long");
  if (request.bodyUsed) throw new UsageError("the body was read already: let Handfast come first");
  const reader: ReadableStreamDefaultReader<Uint8Array> | undefined = request
    .clone()
    .body?.getReader();
  const chunks: Uint8Array[] = [];
  for (let bytes = 0; reader;) {
    const { done, value } = await reader.read().catch(() => {
      throw new BadBody("body_broken");
    });
    if (done) break;
    bytes += value.length;
    if (bytes > bytesMax) throw new BadBody("body_too_long");
    chunks.push(value);
  }
  return Buffer.concat(chunks);
}
