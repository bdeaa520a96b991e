/** Answers the node's calls of the functions of the sagas that a process has. */

import {
  type CallWork,
  type OnFunction,
  decode,
  respond,
  respondLater,
} from "../handlers/answers.js";
import { BadCall, type ServiceCall, functionKeyOf } from "../call.js";
import type { Pool } from "../database.js";
import { type Declaration, addVersion } from "./declaration.js";
import { ExternalCall } from "./external.js";
import {
  type CallBody,
  type InvokeOptions,
  type FunctionKind,
  type StepCall,
  functionName,
  invokeBehindBarrier,
  invokeOutside,
} from "./invoke.js";

/** The sagas behind one route. */
export class Mounted {
  /** By label. */
  readonly sagas = new Map<string, Declaration>();

  constructor(
    private readonly pool: Pool,
    readonly prefix: string,
    private readonly options: InvokeOptions,
  ) {
    if (!/^(\/(?!\.\.?(\/|$))[\w.~-]+)+$/.test(prefix)) {
      throw new TypeError("`sagaPrefix` must be a path such as /handfast/sagas");
    }
  }

  add(saga: Declaration): void {
    if (saga.isInWorkers) {
      const cure = "give it to `hf.worker`, or name this service in its `resource`";
      throw new TypeError(`saga ${saga.label} has no \`resource\`, so it runs in workers: ${cure}`);
    }
    if (saga.prefix !== this.prefix) {
      throw new TypeError(`saga ${saga.label} was declared with another \`sagaPrefix\``);
    }
    addVersion(this.sagas, saga);
  }

  /** The saga and step in a path. The resource's address may have a path of its own before them. */
  route(path: string): { label: string; step: string } | undefined {
    const [, start, name, version, step] = /^([^?]*)\/([^/?]+)\/(\d+)\/([^/?]+)$/.exec(path) ?? [];
    if (!start?.endsWith(this.prefix) || step === undefined) return undefined;
    return { label: `${name}@${version}`, step };
  }

  /** Checks a call, and returns its work. */
  check(call: ServiceCall, bytes: Uint8Array, path: string): CallWork {
    const [route, { kind }] = [this.route(path), call];
    if (!route) throw new BadCall(`the path is not ${this.prefix}/SAGA/VERSION/STEP`);
    if (kind !== "do" && kind !== "undo") throw new BadCall(`a saga's function has no \`${kind}\``);
    const saga = this.sagas.get(route.label);
    const served = saga?.functions.get(route.step);
    if (!saga || !served?.[kind]) {
      return () => Promise.resolve(missing(`the ${kind} of \`${route.step}\` in ${route.label}`));
    }
    const body = (decode(bytes) ?? {}) as CallBody;
    // The node cannot stop a function on the route, so the signal never aborts.
    const { signal } = new AbortController();
    const step = {
      saga,
      name: route.step,
      served,
      call,
      key: functionKeyOf(call),
      body,
      signal,
      ...this.options,
    };
    return (onFunction) => {
      onFunction(functionName(served, kind));
      if (served.kind === "external") return this.#external(step, kind, onFunction);
      return invokeBehindBarrier(this.pool, step, kind).then(respond);
    };
  }

  async #external(step: StepCall, kind: FunctionKind, onFunction: OnFunction): Promise<Response> {
    const undo = (output: Uint8Array | null) => {
      // After a refusal, the undo runs within the call of the do.
      onFunction(functionName(step.served, "undo"));
      return invokeOutside(step, "undo", output && decode(output));
    };
    const external = new ExternalCall(this.pool, step.call, {
      do: () => invokeOutside(step, "do", null),
      undo: step.served.undo && undo,
    });
    const result = await external[kind]();
    if (result !== "busy") return respond(result);
    const [title, detail] = ["The step is running.", "another attempt has not ended yet"];
    return respondLater("in-progress", { code: "in_progress", title, detail });
  }
}

function missing(what: string): Response {
  return respondLater("not-started", {
    code: "missing_handler",
    title: "This instance lacks the function.",
    detail: `it does not have ${what}`,
    cure: "Finish the deployment, or mount that version again.",
  });
}
