/** Answers the node's calls of the functions of the sagas that a process has. */

import {
  LATER,
  Refusal,
  checkReturned,
  decode,
  respond,
  respondLater,
  verdict,
} from "../answers.js";
import * as barrier from "../barrier.js";
import { BadCall, type ServiceCall } from "../call.js";
import { type Connection, confine, type Pool, transaction } from "../database.js";
import { UsageError } from "../errors.js";
import { Block, type Ending } from "../session/block.js";
import { targetOf } from "../session/joinable.js";
import type { Declaration } from "./declaration.js";
import { ExternalCall } from "./external.js";
import { unmarked } from "./nothing.js";
import { watchOtherPools } from "./other-pools.js";
import { SchemaMismatch, parse } from "./schema.js";
import type { Fault, Served } from "./types.js";
import { readFixed, writeOutput } from "./values.js";

const NO_LATER = "a saga's function cannot return `LATER`: add a wait for a signal after its step";

interface Body {
  input?: unknown;
  outputs?: Record<string, unknown>;
  item?: unknown;
  index?: number;
  reason?: unknown;
}

type FunctionKind = "do" | "undo";

/** A call, with the step that it is for. */
interface StepCall {
  saga: Declaration;
  name: string;
  served: Served;
  call: ServiceCall;
  body: Body;
}

/** The sagas behind one route. */
export class Mounted {
  /** By label. */
  readonly sagas = new Map<string, Declaration>();

  constructor(
    private readonly pool: Pool,
    readonly prefix: string,
  ) {
    if (!/^(\/(?!\.\.?(\/|$))[\w.~-]+)+$/.test(prefix)) {
      throw new TypeError("`sagaPrefix` must be a path such as /handfast/sagas");
    }
  }

  add(saga: Declaration): void {
    if ((this.sagas.get(saga.label) ?? saga) !== saga) {
      throw new TypeError(`saga ${saga.label} is declared twice: give one another version`);
    }
    if (saga.prefix !== this.prefix) {
      throw new TypeError(`saga ${saga.label} was declared with another \`sagaPrefix\``);
    }
    saga.isSealed = true;
    this.sagas.set(saga.label, saga);
  }

  /** The saga and step in a path. The resource's address may have a path of its own before them. */
  route(path: string): { label: string; step: string } | undefined {
    const [, start, name, version, step] = /^([^?]*)\/([^/?]+)\/(\d+)\/([^/?]+)$/.exec(path) ?? [];
    if (!start?.endsWith(this.prefix) || step === undefined) return undefined;
    return { label: `${name}@${version}`, step };
  }

  /** Checks a call, and returns its work. */
  check(call: ServiceCall, bytes: Uint8Array, path: string): () => Promise<Response> {
    const [route, { kind }] = [this.route(path), call];
    if (!route) throw new BadCall(`the path is not ${this.prefix}/SAGA/VERSION/STEP`);
    if (kind !== "do" && kind !== "undo") throw new BadCall(`a saga's function has no \`${kind}\``);
    const saga = this.sagas.get(route.label);
    const served = saga?.functions.get(route.step);
    if (!saga || !served?.[kind]) {
      return () => Promise.resolve(missing(`the ${kind} of \`${route.step}\` in ${route.label}`));
    }
    const step = { saga, name: route.step, served, call, body: (decode(bytes) ?? {}) as Body };
    return () =>
      served.kind === "external" ? this.#external(step, kind) : this.#inTransaction(step, kind);
  }

  async #external(step: StepCall, kind: FunctionKind): Promise<Response> {
    const run = async (which: FunctionKind, output: Uint8Array | null) => {
      let hasRun = false;
      const result = await invoke(
        step,
        which,
        output,
        (work) => work({}),
        () => (hasRun = true),
      );
      return { ...result, hasRun };
    };
    const external = new ExternalCall(this.pool, step.call, {
      do: () => run("do", null),
      undo: step.served.undo && ((output) => run("undo", output)),
    });
    const result = await external[kind]();
    if (result !== "busy") return respond(result);
    const [title, detail] = ["The step is running.", "another attempt has not ended yet"];
    return respondLater("in-progress", { code: "in_progress", title, detail });
  }

  /** The pool lends `db` to all that the function calls, so no write to it escapes the barrier. */
  async #inTransaction(step: StepCall, kind: FunctionKind): Promise<Response> {
    const [{ pool }, block] = [await targetOf(this.pool), new Block()];
    let ending: Ending = "aborted";
    let refusal: Error | undefined;
    const joined = (db: Connection, work: (more: object) => unknown) =>
      confine(db, async (confined, shared) => {
        shared.onForbidden = shared.onLateWork = (error) => (refusal ??= error);
        block.capture(pool, () => Promise.resolve(shared));
        watchOtherPools(block, pool);
        // The queries of Prisma and Drizzle start only when they are awaited.
        const value = await block.run(async () => await work({ db: confined }));
        await block.runBeforeCommit();
        return value;
      });
    try {
      const settled = await transaction(this.pool, async (db) => {
        const settled = await barrier.run(db, step.call, (output) =>
          invoke(step, kind, output, (work) => joined(db, work)),
        );
        if (settled.result !== "done") return settled;
        // The function has caught the error, or has not awaited the statement.
        if (refusal) throw refusal;
        ending = "unknown";
        return settled;
      });
      if (settled.result === "done") ending = "committed";
      return respond(settled);
    } finally {
      await block.end(ending);
    }
  }
}

/** Runs a function inside `around`, which adds to its argument. `onBegin` precedes both. */
async function invoke(
  { saga, name, served, call, body }: StepCall,
  kind: FunctionKind,
  output: Uint8Array | null,
  around: (work: (more: object) => unknown) => unknown,
  onBegin?: () => void,
): Promise<barrier.Verdict> {
  const result = await verdict(async () => {
    const given = {
      ...(await valuesOf(saga, served, body, kind)),
      gid: call.gid,
      key: `${call.gid}/${call.branch}`,
      ...(kind === "undo" && { output: output && unmarked(decode(output)) }),
    };
    onBegin?.();
    const work = served[kind];
    const value = await withFault(served.faults[kind], () =>
      around((more) => work?.({ ...given, ...more } as never)),
    );
    checkReturned(value, kind);
    if (value === LATER) return value;
    const hasOutput = kind === "do" && served.kind !== "delivery";
    if (!hasOutput) return null;
    if (value === undefined) return saga.outputForUndefined(name);
    return writeOutput(value, name, saga.isRead(name));
  });
  if (result.result === "accepted") throw new UsageError(NO_LATER);
  return result;
}

/** The body with its declared types. No retry would make it fit, so a mismatch is a refusal. */
async function valuesOf(
  saga: Declaration,
  served: Served,
  body: Body,
  kind: FunctionKind,
): Promise<Body> {
  const { needs, checksInput } = served;
  // A refused undo or delivery is stuck, so only a step refuses the default in an output.
  const readOutput = kind === "do" && served.kind !== "delivery" ? readFixed : parse;
  const readInput = kind === "do" && checksInput ? readFixed : parse;
  const output = async (name: string): Promise<[string, unknown]> => {
    const [value, typed] = [unmarked(body.outputs?.[name] ?? null), saga.outputs.get(name)];
    if (value === null || !typed) return [name, value];
    const one = (item: unknown) => readOutput(typed.schema, item, name);
    const isList = typed.isList && Array.isArray(value);
    return [name, await (isList ? Promise.all(value.map(one)) : one(value))];
  };
  try {
    const input = await readInput(saga.settings.input, body.input, "input");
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
  await work();
  throw new Error("the test makes this function fail");
}

function missing(what: string): Response {
  return respondLater("not-started", {
    code: "missing_handler",
    title: "This instance lacks the function.",
    detail: `it does not have ${what}`,
    cure: "Finish the deployment, or mount that version again.",
  });
}
