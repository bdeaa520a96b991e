/** Answers Handfast's calls: checks the signature, and runs the work behind the barrier. */

import { type Answer, type CallSettings, accepting, decode, respond } from "./answers.js";
import { NOTHING } from "./barrier-row.js";
import * as barrier from "../barrier.js";
import type { CallHook } from "./call-hook.js";
import { BadCall, type ServiceCall } from "../call.js";
import type { Handfast } from "../client.js";
import type { ConnectionOf, Pool } from "../database.js";
import { type Edition, checkEdition } from "../edition.js";
import { TooLateError } from "../errors.js";
import { readFence } from "../fence.js";
import { runHandler } from "./handler-work.js";
import { warnOfUnknownOptions } from "../fields/keywords.js";
import { Declaration } from "../sagas/declaration.js";
import { Mounted } from "../sagas/mounted.js";
import { type Registered, registerAtStartUp } from "../sagas/register.js";
import { type AnySaga, Saga } from "../sagas/saga.js";
import type { Schema } from "../sagas/schema.js";
import type { SagaSettings } from "../sagas/types.js";
import { listSecrets } from "./signature.js";
import { replyOf } from "../client/waiting.js";

const POOL_ALWAYS_JOINS =
  "`joinPool: false` would repeat a handler's writes in each attempt: remove it, and wrap the " +
  "writes that must commit by themselves in `outsideTransaction`";

/** The settings of a service's handlers. */
export interface StepOptions<P extends Pool> extends CallSettings {
  /** Has no effect. */
  readonly edition?: Edition;
  /**
   * The database that the work changes. It has the table `handfast_barrier`. While a function
   * runs, its queries on this pool are part of the call's transaction.
   */
  readonly pool: P;
  /** Has no effect. */
  readonly joinPool?: true;
  /** The path below which the functions of sagas are served. Default `/handfast/sagas`. */
  readonly sagaPrefix?: string;
  /** Runs around each call of a function, for tracing and error reporting. */
  readonly aroundCall?: CallHook;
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
   * throws `Refusal` to refuse. After any other error, nothing remains and Handfast retries.
   * With `fenced`, a do or try needs the header `Handfast-Fence`, and passes the fence first.
   */
  handler<Body = unknown>(
    work: (step: Step<P, Body, R>) => unknown,
    options?: { fenced?: boolean },
  ): H;
  /**
   * Runs the work of a call whose handler returned `LATER`, commits, and replies. The work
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
  /** Begins the declaration of a saga whose steps are functions. */
  saga<const S extends Schema>(
    name: string,
    settings: SagaSettings<S>,
  ): Saga<ConnectionOf<P>, S, unknown>;
  /** The one handler for all functions of these sagas, and of those that were mounted before. */
  mount(...sagas: AnySaga[]): H;
  /**
   * The call for start-up: checks the mounted sagas against the node, and then stores those that
   * are missing or have a changed `limit`, which needs the role `operate`.
   *
   * With the client's `startWithoutNode`, it returns if the node is down, with an empty `newer`,
   * and goes on in the background. A later error is an unhandled rejection, which ends the process.
   *
   * @throws MissingHandlersError if open runs need an earlier version or another saga.
   * @throws ProblemError `saga_version_taken` if a stored version has another definition.
   */
  register(hf: Handfast): Promise<Registered>;
}

/** Makes the handlers for a framework, which `adapt` stands for. `isOwn` tells their paths. */
export function makeSteps<P extends Pool, R extends object, H>(
  options: StepOptions<P>,
  adapt: (answer: Answer<R>, isOwn?: (path: string) => boolean) => H,
): Steps<P, R, H> {
  warnOfUnknownOptions("steps", options);
  if (options.secret !== false) listSecrets(options.secret);
  checkEdition(options.edition, "`steps`");
  if ((options.joinPool as unknown) === false) throw new TypeError(POOL_ALWAYS_JOINS);
  const { pool, aroundCall } = options;
  const mounted = new Mounted(pool, options.sagaPrefix ?? "/handfast/sagas", { aroundCall });
  // `pool` may be a getter, so each call reads it again.
  const handlerOptions = () => ({ aroundCall, pool: options.pool });
  return {
    saga: (name, settings) => new Saga(new Declaration(name, settings, mounted.prefix)),
    mount(...sagas) {
      for (const { declaration } of sagas) mounted.add(declaration);
      const answer = accepting(options, (call, body, { path }) => mounted.check(call, body, path));
      return adapt(answer, (path) => mounted.route(path) !== undefined);
    },
    register: (hf) => registerAtStartUp(hf.transport, [...mounted.sagas.values()]),
    handler: (work, { fenced = false } = {}) =>
      adapt(
        accepting(options, (call, bytes, { request, headers }) => {
          if (call.kind === "ask") throw new BadCall("the call is `ask`, and the route is a step");
          const body = decode(bytes) as never;
          const fence =
            fenced && ["do", "try"].includes(call.kind) ? readFence(headers) : undefined;
          return () =>
            runHandler(
              handlerOptions(),
              call,
              (db) => work({ db, body, call, request }),
              fence,
            ).then(respond);
        }),
      ),
    async finish(hf, call, work) {
      const settled = await runHandler(handlerOptions(), call, work);
      const reply = replyOf(call, settled);
      try {
        if (reply) await hf.reply(call.gid, reply);
      } catch (error) {
        if (!(error instanceof TooLateError)) throw error;
      }
      return settled;
    },
    ask: adapt(
      accepting(options, ({ kind, gid }) => {
        if (kind !== "ask") throw new BadCall(`the call is \`${kind}\` and not \`ask\``);
        return async () => {
          const result = (await barrier.committed(options.pool, gid)) ? "done" : "refused";
          return respond({ result, answer: NOTHING, repeated: false });
        };
      }),
    ),
  };
}
