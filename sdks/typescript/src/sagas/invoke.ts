/** Calls one function of a saga, for the route and for workers alike. */

import { LATER, Refusal, checkReturned, decode, verdict } from "../handlers/answers.js";
import * as barrier from "../barrier.js";
import { type CallHook, withHook } from "../handlers/call-hook.js";
import { type ServiceCall, readTrace, uuidKeyOf } from "../call.js";
import { type Connection, confine, type Pool, transaction } from "../database.js";
import { UsageError } from "../errors.js";
import { unmarked } from "../frozen/index.js";
import { asParent } from "../parent.js";
import { Block, type Ending } from "../session/block.js";
import { targetOf } from "../session/joinable.js";
import { followTrails } from "../session/trail.js";
import type { Declaration } from "./declaration.js";
import { watchOtherPools } from "./other-pools.js";
import { SchemaMismatch, parse } from "./schema.js";
import type { Fault, Served } from "./types.js";
import { isOmitted, omittedMessage, readFixed, readOutput } from "./values.js";

const FUNCTION_NAME_BYTES_MAX = 128;
const NO_LATER = "a saga's function cannot return `LATER`: add a wait for a signal after its step";
const REFUSED_AFTER_CONFLICT =
  "the function has refused after a serialization failure or deadlock, which another attempt may " +
  "not meet, so the refusal does not count: let such errors pass through your `catch`";

/** The body of a call. */
export interface CallBody {
  input?: unknown;
  outputs?: Record<string, unknown>;
  item?: unknown;
  index?: number;
  reason?: unknown;
  /** The step's own output, for the undo of an external step in a worker. */
  output?: unknown;
}

/** Which of a step's functions is called. */
export type FunctionKind = "do" | "undo";

/** What a worker or `steps` sets for all its calls. */
export interface InvokeOptions {
  aroundCall: CallHook | undefined;
  enforcesLocks: boolean;
}

/** A call, with the step that it is for. */
export interface StepCall extends InvokeOptions {
  saga: Declaration;
  name: string;
  served: Served;
  call: ServiceCall;
  body: CallBody;
  signal: AbortSignal;
}

/** The name that operators see. JavaScript names an anonymous function after its property. */
export function functionName(served: Served | undefined, kind: FunctionKind): string | undefined {
  const given: unknown = served?.[kind]?.name;
  const name = typeof given === "string" ? given.replace(/^(bound )+/, "") : "";
  if (["", "do", "undo"].includes(name)) return undefined;
  const bytes = Buffer.alloc(FUNCTION_NAME_BYTES_MAX);
  // `write` ends before a character that does not fit.
  return bytes.toString("utf8", 0, bytes.write(name));
}

/** Runs a function without a database. `hasRun` is false if its body was refused before it began. */
export async function invokeOutside(
  step: StepCall,
  kind: FunctionKind,
  output: unknown,
  onBegin?: () => void,
): Promise<barrier.Verdict & { hasRun: boolean }> {
  let hasRun = false;
  const noteBegin = () => {
    hasRun = true;
    onBegin?.();
  };
  const result = await invoke(step, kind, output, (work) => work({}), noteBegin);
  return { ...result, hasRun };
}

/** The pool lends `db` to all that the function calls, so no write to it escapes the barrier. */
export async function invokeBehindBarrier(
  source: Pool,
  step: StepCall,
  kind: FunctionKind,
): Promise<barrier.Settled> {
  const [{ pool }, block] = [await targetOf(source), new Block()];
  if (step.enforcesLocks) block.enforceLocks();
  let ending: Ending = "aborted";
  let refusal: Error | undefined;
  const { isolation } = step.served;
  // A delivery can have other effects, so its work counts if it returns.
  const rollsBackAt = step.served.kind === "transaction" ? step.signal : undefined;
  const joined = (db: Connection, work: (more: object) => unknown) =>
    confine(db, async (confined, shared) => {
      shared.onForbidden = shared.onLateWork = (error) => (refusal ??= error);
      shared.level = isolation;
      block.capture(pool, () => Promise.resolve(shared));
      watchOtherPools(block, pool);
      // The queries of Prisma and Drizzle start only when they are awaited.
      const running = () => block.run(async () => await work({ db: confined }));
      const value = await untilAborted(running, rollsBackAt).catch((cause: unknown) => {
        const isDoubtful = isolation && shared.hasConflict && cause instanceof Refusal;
        throw isDoubtful ? new UsageError(REFUSED_AFTER_CONFLICT, { cause }) : cause;
      });
      await block.runBeforeCommit();
      return value;
    });
  // They tell the transactions of concurrent tasks from nested ones.
  const stopTrails = followTrails();
  try {
    const settled = await transaction(
      source,
      async (db) => {
        const settled = await barrier.run(db, step.call, (output) =>
          invoke(step, kind, output && decode(output), (work) => joined(db, work)),
        );
        if (settled.result !== "done") return settled;
        // The function has caught the error, or has not awaited the statement.
        if (refusal) throw refusal;
        if (!settled.repeated) rollsBackAt?.throwIfAborted();
        ending = "unknown";
        return settled;
      },
      isolation,
    );
    if (settled.result === "done") ending = "committed";
    return settled;
  } finally {
    stopTrails();
    await block.end(ending);
  }
}

/** A function that ignores its signal must not keep its locks. Its later statements are refused. */
function untilAborted<T>(work: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return work();
  return new Promise((resolve, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason as Error));
    work().then(resolve, reject);
  });
}

/** Runs a function inside `around`, which adds to its argument. `onBegin` precedes both. */
async function invoke(
  { saga, name, served, call, body, signal, aroundCall }: StepCall,
  kind: FunctionKind,
  output: unknown,
  around: (work: (more: object) => unknown) => unknown,
  onBegin?: () => void,
): Promise<barrier.Verdict> {
  const result = await verdict(async () => {
    const { gid, attempt } = call;
    const trace = readTrace((field) => call[field]);
    const values = await valuesOf(saga, name, served, body, kind);
    const own = kind === "undo" && { output: unmarked(output) };
    const keys = { key: saga.keyOf(call), uuidKey: uuidKeyOf(call) };
    const given = { ...values, gid, ...keys, attempt, signal, ...own };
    signal.throwIfAborted();
    onBegin?.();
    const work = served[kind];
    const hasOutput = kind === "do" && served.kind !== "delivery";
    const run = async (more: object) => {
      const argument = { ...given, ...trace, ...more };
      if (isOmitted(output)) withholdOutput(argument, name);
      const returned: unknown = await work?.call(served.declared, argument as never);
      // In an output, a promise is refused.
      return checkReturned(hasOutput ? returned : await awaitItems(returned), kind, hasOutput);
    };
    const info = { gid, saga: saga.name, step: name, verb: kind, attempt, ...trace };
    // The hook is outside `around`, so its own writes do not roll back with the function's.
    const value = await withHook(aroundCall, info, () =>
      withFault(served.faults[kind], () =>
        asParent(hasOutput ? gid : undefined, () => around(run)),
      ),
    );
    if (value === LATER) return value;
    return hasOutput ? saga.outputFor(name, value) : null;
  });
  if (result.result === "accepted") throw new UsageError(NO_LATER);
  return result;
}

/** An undo whose step's output was not kept fails only if it reads that output. */
function withholdOutput(argument: object, step: string): void {
  Object.defineProperty(argument, "output", {
    get(): never {
      throw new UsageError(omittedMessage(step));
    },
  });
}

/** Waits for the promises in lists, as `items.map(refund)` makes them. */
async function awaitItems(returned: unknown): Promise<unknown> {
  const value: unknown = await returned;
  return Array.isArray(value) ? Promise.all(value.map(awaitItems)) : value;
}

/** The body with its declared types. A mismatch is a refusal, unless the program is at fault. */
async function valuesOf(
  saga: Declaration,
  step: string,
  served: Served,
  body: CallBody,
  kind: FunctionKind,
): Promise<CallBody> {
  const { needs, checksInput } = served;
  // A refused undo or delivery is stuck, so only a step refuses the default in an output.
  const read = kind === "do" && served.kind !== "delivery" ? readFixed : parse;
  const readInput = kind === "do" && checksInput ? readFixed : parse;
  const output = async (name: string): Promise<[string, unknown]> => {
    const [value, typed] = [unmarked(body.outputs?.[name] ?? null), saga.outputs.get(name)];
    if (isOmitted(value)) throw new SchemaMismatch(omittedMessage(name));
    if (value === null || !typed) return [name, value];
    return [name, await readOutput(typed, value, name, read)];
  };
  const explainBrokenType = (error: unknown): never => {
    const hasBeenAccepted = kind === "do" && !checksInput;
    if (!(error instanceof SchemaMismatch && hasBeenAccepted && saga.pauses(step))) throw error;
    // A refusal would cancel the run, although a corrected program could finish it.
    const what = "the input does not fit its schema, although an earlier function has accepted it";
    throw new UsageError(`${what}: correct the schema: ${error.message}`);
  };
  try {
    const input = await readInput(saga.settings.input, body.input, "input").catch(
      explainBrokenType,
    );
    return { ...body, input, outputs: Object.fromEntries(await Promise.all(needs.map(output))) };
  } catch (error) {
    if (!(error instanceof SchemaMismatch)) throw error;
    throw new Refusal({ code: "bad_input", detail: error.message });
  }
}

async function withFault(fault: Fault | undefined, work: () => unknown): Promise<unknown> {
  if (!fault || fault.times <= 0) return work();
  fault.times -= 1;
  if (fault.refuse !== undefined) throw new Refusal(fault.refuse);
  if (fault.retryLater) throw fault.retryLater;
  await work();
  throw new Error("the test makes this function fail");
}
