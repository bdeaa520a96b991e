/** Answers Handfast's calls: checks the signature, and runs the work behind the barrier. */

import * as barrier from "./barrier.js";
import { BadCall, readCall, type ServiceCall } from "./call.js";
import type { Handfast } from "./client.js";
import { confine, type ConnectionOf, type Pool, transaction } from "./database.js";
import { TooLateError } from "./errors.js";
import { FencedOff, guard, readFence } from "./fence.js";
import { BadBody, type Incoming, problem } from "./incoming.js";
import { parseJson, stringifyJson } from "./json.js";
import { BadSignature, listSecrets, type Secrets, verifySignature } from "./signature.js";
import { replyOf } from "./waiting.js";

/** The settings of a service's handlers. */
export interface StepOptions<P extends Pool> {
  /** The database that the work changes. It has the table `handfast_barrier`. */
  readonly pool: P;
  /** The resource's signing secret. `false` if only Handfast can reach the service. */
  readonly secret: Secrets | false;
  /** How far the time of signing may be from now. Default 5 minutes. */
  readonly toleranceMs?: number;
  /** The longest body of a call. Default 2 MiB. */
  readonly bodyBytesMax?: number;
}

/** What the work of a call gets. */
export interface Step<P extends Pool, Body, R> {
  /** A connection in a transaction, which the work must not end. */
  readonly db: ConnectionOf<P>;
  /** The JSON body, `undefined` if there is none. Its type is not checked. */
  readonly body: Body;
  readonly call: ServiceCall;
  /** The framework's own request. */
  readonly request: R;
}

/** The handlers of a service. `R` is the framework's request, and `H` its handler. */
export interface Steps<P extends Pool, R, H> {
  /**
   * A handler that runs `work` once for each call, and answers with its result as JSON. `work`
   * throws {@link Refusal} to refuse. After any other error, nothing remains and Handfast retries.
   * With `fenced`, a do or try needs the header `Handfast-Fence`, and passes the fence first.
   */
  handler<Body = unknown>(
    work: (step: Step<P, Body, R>) => unknown,
    options?: { fenced?: boolean },
  ): H;
  /**
   * Runs the work of a call whose handler returned {@link LATER}, commits, and replies. The work
   * runs once, and not after its undo. Repeat this until it returns. If the reply is too late, the
   * step's undo follows.
   */
  finish(
    hf: Handfast,
    call: barrier.BarrierCall,
    work: (db: ConnectionOf<P>) => unknown,
  ): Promise<barrier.Settled>;
  /** The handler for the `ask` of an outbox. */
  readonly ask: H;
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

type Answer<R extends object> = (incoming: Incoming<R>) => Promise<Response>;

/** Makes the handlers for a framework, which `adapt` stands for. */
export function makeSteps<P extends Pool, R extends object, H>(
  options: StepOptions<P>,
  adapt: (answer: Answer<R>) => H,
): Steps<P, R, H> {
  if (options.secret !== false) listSecrets(options.secret);
  return {
    handler: (work, { fenced = false } = {}) =>
      adapt(
        accepting(options, async (call, bytes, { request, headers }) => {
          if (call.kind === "ask") throw new BadCall("the call is `ask`, and the route is a step");
          const body = decode(bytes) as never;
          const fence = fenced && ["do", "try"].includes(call.kind) && readFence(headers);
          const settled = await transaction(options.pool, (db) =>
            barrier.run(db, call, () =>
              verdict(async () => {
                if (fence) await guard(db, fence);
                return confine(db, (db) => work({ db, body, call, request }));
              }),
            ),
          );
          return respond(settled);
        }),
      ),
    async finish(hf, call, work) {
      const settled = await transaction(options.pool, (db) =>
        barrier.run(db, call, () => verdict(async () => confine(db, work))),
      );
      const reply = replyOf(call, settled);
      try {
        if (reply) await hf.reply(call.gid, reply);
      } catch (error) {
        if (!(error instanceof TooLateError)) throw error;
      }
      return settled;
    },
    ask: adapt(
      accepting(options, async ({ kind, gid }) => {
        if (kind !== "ask") throw new BadCall(`the call is \`${kind}\` and not \`ask\``);
        return new Response(null, {
          status: (await barrier.committed(options.pool, gid)) ? 200 : 409,
        });
      }),
    ),
  };
}

/** Lets only calls of Handfast through to `answer`. */
function accepting<R extends object>(
  { secret, toleranceMs = 300_000, bodyBytesMax = 2 << 20 }: StepOptions<Pool>,
  answer: (call: ServiceCall, body: Uint8Array, incoming: Incoming<R>) => Promise<Response>,
): Answer<R> {
  return async (incoming) => {
    try {
      const body = await incoming.read(bodyBytesMax);
      if (secret !== false) verifySignature(secret, { ...incoming, body }, { toleranceMs });
      const response = await answer(readCall(incoming.headers), body, incoming);
      // Otherwise a 409 could mean that an earlier attempt is still being processed.
      if (response.status === 409) response.headers.set("handfast-answer", "refused");
      return response;
    } catch (error) {
      return rejection(error);
    }
  };
}

function rejection(error: unknown): Response {
  if (error instanceof BadSignature) {
    const cure = "Give both sides the same signing secret and the right time.";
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
  throw error;
}

function decode(body: Uint8Array): unknown {
  try {
    return body.length > 0 ? parseJson(Buffer.from(body).toString()) : undefined;
  } catch {
    throw new BadCall("the body is not JSON");
  }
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
    if (error instanceof Refusal) return { result: "refused", answer: encode(error.answer) };
    if (!(error instanceof FencedOff)) throw error;
    return { result: "refused", answer: encode({ code: "fenced_off", detail: error.message }) };
  }
}

function respond(settled: barrier.Settled): Response {
  const refuse = (status: number, code: string, title: string, detail: string): Response =>
    problem({ status, code, title, detail });
  switch (settled.result) {
    case "done":
    case "refused": {
      const status = settled.result === "done" ? 200 : 409;
      if (settled.answer.length === 0) return new Response(null, { status });
      const headers = { "content-type": "application/json" };
      return new Response(Buffer.from(settled.answer), { status, headers });
    }
    case "accepted":
      return new Response(null, { status: 202 });
    case "empty":
      return new Response(null);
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
