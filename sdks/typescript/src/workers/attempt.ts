/** Runs one call in a worker, and turns its end into a result for the node. */

import { type CallSettings, respond } from "../handlers/answers.js";
import type { Settled } from "../barrier.js";
import { RetryLater } from "../handlers/retry-later.js";
import { type ServiceCall, readTrace, withKeepMs } from "../call.js";
import { UsageError } from "../errors.js";
import { parseJson } from "../json.js";
import { logFailure } from "../log.js";
import type { Declaration } from "../sagas/declaration.js";
import {
  type CallBody,
  type InvokeOptions,
  type FunctionKind,
  NOT_SENT,
  type StepCall,
  functionName,
  invokeBehindBarrier,
  invokeOutside,
} from "../sagas/invoke.js";
import { OMITTED } from "../sagas/values.js";
import { withStepSignal } from "./step-signal.js";
import type * as wire from "../wire.js";
import { exceptionOf } from "./exception.js";

const BODY_BYTES_MAX = 256 << 10;
const NO_KEY = "the call has no `key`, because the node is older than this SDK: upgrade the node";

/** Stands for an output or a refusal that the node would not take. */
export const OMITTED_BODY = JSON.stringify({ [OMITTED]: true });

/** One attempt in a worker. */
export interface AttemptState {
  readonly signal: AbortSignal;
  /** Set when the `do` of an external step begins, whose effect no barrier guards. */
  mayHaveEffect: boolean;
}

/** Never throws: any error is the result `failed`, and all but `RetryLater` go to `onError`. */
export async function runAttempt(
  sagas: ReadonlyMap<string, Declaration>,
  leased: wire.WorkerCall,
  state: AttemptState,
  onError: CallSettings["onError"] = logFailure,
  { describeError, ...options }: InvokeOptions & Pick<CallSettings, "describeError">,
): Promise<wire.WorkerResult> {
  const { lease, gid, branch, step: name, attempt, headers } = leased;
  const { signal } = state;
  const kind = leased.verb as FunctionKind;
  const trace = readTrace((field) => headers[field]);
  const label = `${leased.saga}@${leased.version}`;
  const saga = sagas.get(label);
  const key = leased.key ?? "";
  const named: ServiceCall = { gid, branch, kind, attempt, key, ...trace };
  const served = saga?.functions.get(name);
  try {
    if (!saga || !served?.[kind]) {
      throw new UsageError(`this worker's ${label} lacks the ${kind} of \`${name}\``);
    }
    if (!key) throw new UsageError(NO_KEY);
    const call = withKeepMs(named, headers["handfast-keep-ms"] ?? null);
    const body = parseJson(leased.body) as CallBody;
    const step = { saga, name, served, call, key, body, signal, ...options };
    return await withStepSignal(signal, () => runFunction(step, kind, lease, state));
  } catch (error) {
    const exception = exceptionOf(error, signal, describeError);
    const failed = { lease, outcome: "failed", function: functionName(served, kind) } as const;
    if (error instanceof RetryLater) {
      return { ...failed, exception: { ...exception, stack: "" }, retry_after_ms: error.afterMs };
    }
    // The id of a branch does not show its name.
    const call = { ...named, branch: name };
    (async () => await onError(error, call))()
      .catch(() => logFailure(error, call))
      .catch(() => undefined);
    return { ...failed, exception };
  }
}

async function runFunction(
  step: StepCall,
  verb: FunctionKind,
  lease: string,
  state: AttemptState,
): Promise<wire.WorkerResult> {
  const { saga, served, body, call } = step;
  if (saga.pool && served.kind !== "external") {
    return resultOf(lease, await invokeBehindBarrier(saga.pool, step, verb));
  }
  const mayHaveEffect = served.kind === "external" && verb === "do";
  const onBegin = () => (state.mayHaveEffect = mayHaveEffect);
  // The body also lacks `output` if the step has never returned, so the body alone cannot tell.
  const isNotSent = verb === "undo" && saga.undosWithoutOutput.has(step.name);
  const output = isNotSent ? NOT_SENT : (body.output ?? null);
  const { result, answer, hasRun } = await invokeOutside(step, verb, output, onBegin);
  // An earlier attempt may have had other types, and so its effect.
  const needsUndo = result === "refused" && mayHaveEffect && (hasRun || call.attempt > 1);
  return { lease, outcome: result, body: bodyOf(answer), ...(needsUndo && { needs_undo: true }) };
}

async function resultOf(lease: string, settled: Settled): Promise<wire.WorkerResult> {
  if ("answer" in settled) return { lease, outcome: settled.result, body: bodyOf(settled.answer) };
  if (settled.result === "empty") return { lease, outcome: "done", body: "null" };
  if (settled.result !== "late") throw new UsageError(`the barrier says \`${settled.result}\``);
  return { lease, outcome: "refused", body: await respond(settled).text() };
}

function bodyOf(answer: Uint8Array): string {
  return answer.length > BODY_BYTES_MAX ? OMITTED_BODY : Buffer.from(answer).toString() || "null";
}
