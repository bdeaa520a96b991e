/** Calls one function of a saga, for the route and for workers alike. */

import { LATER, Refusal, checkReturned, decode, verdict } from "../handlers/answers.js";
import * as barrier from "../barrier.js";
import { type CallHook, withHook } from "../handlers/call-hook.js";
import { runJoined } from "../handlers/joined-work.js";
import { type ServiceCall, plainKeyOf, readTrace, uuidKeyOf } from "../call.js";
import { type Connection, type Pool, transaction } from "../database.js";
import { UsageError } from "../errors.js";
import { unmarked } from "../guesses/index.js";
import { asParent } from "../parent.js";
import { Block, type Ending } from "../session/block.js";
import { targetOf } from "../session/joinable.js";
import type { Declaration } from "./declaration.js";
import { SchemaMismatch, parse } from "./schema.js";
import type { Fault, Served } from "./types.js";
import { GeneratedDefault, isOmitted, omittedMessage, readFixed, readOutput } from "./values.js";

const FUNCTION_NAME_BYTES_MAX = 128;
const NO_LATER = "a saga's function cannot return `LATER`: add a wait for a signal after its step";

/** Stands for the output of a step whose stored undo has no `output` in its body. */
export const NOT_SENT = Symbol("the output is not sent");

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
}

/** A call, with the step that it is for. */
export interface StepCall extends InvokeOptions {
  saga: Declaration;
  name: string;
  served: Served;
  call: ServiceCall;
  /** The function's `key`. The node says which kind a run has, so that the run keeps it. */
  key: string;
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
  let ending: Ending = "aborted";
  let refusal: Error | undefined;
  const { isolation } = step.served;
  // A delivery can have other effects, so its work counts if it returns.
  const rollsBackAt = step.served.kind === "transaction" ? step.signal : undefined;
  const joined = (db: Connection, work: (more: object) => unknown) =>
    runJoined(block, pool, db, async (confined, shared) => {
      shared.onForbidden = shared.onLateWork = (error) => (refusal ??= error);
      shared.level = isolation;
      block.refusesWrites = step.served.kind === "transaction";
      // The queries of Prisma and Drizzle start only when they are awaited.
      const running = () => block.run(async () => await work({ db: confined }));
      const value = await untilAborted(running, rollsBackAt);
      await block.runBeforeCommit();
      return value;
    });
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
    // A cancelled function may still be running.
    if (!step.signal.aborted) block.refusesWrites = false;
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
  { saga, name, served, call, key, body, signal, aroundCall }: StepCall,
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
    const given = { ...values, gid, key, uuidKey: uuidKeyOf(call), attempt, signal, ...own };
    signal.throwIfAborted();
    onBegin?.();
    const work = served[kind];
    const hasOutput = kind === "do" && served.kind !== "delivery";
    const run = async (more: object) => {
      const argument = { ...given, ...trace, ...more };
      if (isOmitted(output)) withholdOutput(argument, omittedMessage(name));
      if (output === NOT_SENT) withholdOutput(argument, notSentMessage(saga, name));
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
    if (!hasOutput) return null;
    const needsPlaceholder = value === undefined && key === plainKeyOf(call);
    return needsPlaceholder ? saga.placeholderFor(name) : saga.outputFor(name, value);
  });
  if (result.result === "accepted") throw new UsageError(NO_LATER);
  return result;
}

/** An undo whose step's output was not kept fails only if it reads that output. */
function withholdOutput(argument: object, why: string): void {
  Object.defineProperty(argument, "output", {
    get(): never {
      throw new UsageError(why);
    },
  });
}

function notSentMessage({ label }: Declaration, step: string): string {
  const cure = "find the step's effect by its `key`, and read `output` only in a new version";
  return `${label} is stored with an undo of \`${step}\` that gets no \`output\`: ${cure}`;
}

/** Waits for the promises in lists, as `items.map(refund)` makes them. */
async function awaitItems(returned: unknown): Promise<unknown> {
  const value: unknown = await returned;
  return Array.isArray(value) ? Promise.all(value.map(awaitItems)) : value;
}

/** The body with its declared types. A mismatch fails the attempt: corrected code may accept it. */
async function valuesOf(
  saga: Declaration,
  step: string,
  served: Served,
  body: CallBody,
  kind: FunctionKind,
): Promise<CallBody> {
  const { needs, checksDefaults } = served;
  // A refused undo or delivery is stuck, so only a step refuses the default in an output.
  const read = kind === "do" && served.kind !== "delivery" ? readFixed : parse;
  const readInput = kind === "do" && checksDefaults ? readFixed : parse;
  const output = async (name: string): Promise<[string, unknown]> => {
    const [value, typed] = [unmarked(body.outputs?.[name] ?? null), saga.outputs.get(name)];
    if (isOmitted(value)) throw new SchemaMismatch(omittedMessage(name));
    if (value === null || !typed) return [name, value];
    return [name, await readOutput(typed, value, name, read)];
  };
  try {
    const input = await readInput(saga.settings.input, body.input, "input");
    return { ...body, input, outputs: Object.fromEntries(await Promise.all(needs.map(output))) };
  } catch (error) {
    if (!(error instanceof SchemaMismatch)) throw error;
    if (error instanceof GeneratedDefault || saga.aborts(step)) {
      throw new Refusal({ code: "bad_input", detail: error.message });
    }
    const cure = "Correct the schema or the function, and retry the run, or abort it";
    throw new UsageError(`a value does not fit \`${step}\`: ${error.message}. ${cure}`);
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
