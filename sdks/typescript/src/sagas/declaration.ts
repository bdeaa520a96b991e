/** A saga in code without its types: checks what is declared, and builds the definition. */

import { ISOLATION_LEVELS, type IsolationLevel, type Pool } from "../database.js";
import { EDITION, checkEdition } from "../edition.js";
import { msOf } from "../fields/durations.js";
import { outputForNothing } from "../guesses/index.js";
import { misspeltField } from "../fields/keywords.js";
import { warn } from "../log.js";
import { exactBranch } from "../request.js";
import { parseJson, stringifyJson } from "../json.js";
import { type Branch, DefinitionStrings } from "../fields/strings.js";
import { type Template, template } from "../fields/template.js";
import type * as wire from "../wire.js";
import { jsonSchemaOf } from "./defaults.js";
import { type Schema, describe, isStandard } from "./schema.js";
import { nameOf } from "./trees.js";
import type {
  DefinitionSettings,
  Exhaustion,
  SagaSettings,
  Served,
  Timeout,
  UndoTimeout,
  WaitFields,
  WaitUndo,
  WorkerSagaSettings,
} from "./types.js";
import { fieldLostInUnion } from "./unions.js";
import { isOmitted, refusePromises, writeOutput } from "./values.js";
import { refuseUnclearNullTests } from "./warnings.js";

/** Long enough for a restart or a rolling deployment, which the node's 30 s are not. */
const RETRY = { attempts: 10, within_ms: 900_000 };
const TIMEOUT_MS_MAX = 86_400_000;
const CONCURRENCY_MAX = 4096;
const QUEUE_CONCURRENCY_MAX = 10_000;

/** A function branch as its user has written it. */
export type Declared = Pick<Served, "do" | "undo" | "concurrency" | "isolation"> &
  Exhaustion &
  Omit<Branch, "name" | "do" | "undo" | "isolation"> &
  Timeout &
  UndoTimeout & { needs?: readonly string[] };

/** A wait as its user has written it. */
type DeclaredWait = WaitFields & WaitUndo<never>;

/** The fields of a branch that say how often and how long its functions are tried. */
type Retries = Pick<Branch, "retry" | "undo_retry">;

/** Adds a saga to those that a route or a worker serves, which are kept by their labels. */
export function addVersion(served: Map<string, Declaration>, saga: Declaration): void {
  if ((served.get(saga.label) ?? saga) !== saga) {
    throw new TypeError(`saga ${saga.label} is declared twice: give one another version`);
  }
  saga.isSealed = true;
  served.set(saga.label, saga);
}

/** The branches and functions of one version of a saga. */
export class Declaration {
  readonly functions = new Map<string, Served>();
  /** The schemas of the outputs of waits and ordinary branches. */
  readonly outputs = new Map<string, { schema: Schema; isList: boolean }>();
  /** The steps whose undo has no `output` in the stored version. Start-up finds them. */
  readonly undosWithoutOutput = new Set<string>();
  /** Set once it is served: a later branch would be missing from the stored definition. */
  isSealed = false;
  readonly settings: DefinitionSettings;
  /** Where the functions run: a service, or a resource of workers. */
  readonly resource: string;
  /** The database of a saga in workers. */
  readonly pool: Pool | undefined;
  readonly #branches: wire.Branch[] = [];
  readonly #stepOptions = new Map<string, wire.StepOptions>();
  readonly #outputsForNothing = new Map<string, object | null>();
  readonly #stepsWithLosses = new Set<string>();

  /** @param prefix The path of the route. A saga in workers has none. */
  constructor(
    readonly name: string,
    { resource, workers, pool, ...settings }: WorkerSagaSettings & Partial<SagaSettings>,
    readonly prefix?: string,
  ) {
    [this.settings, this.resource, this.pool] = [settings, resource ?? workers ?? "workers", pool];
    checkEdition(settings.edition, `saga ${this.label}`);
    this.#checkName(name);
    this.#checkSpelling("it", "saga", settings);
    if (!Number.isSafeInteger(settings.version) || settings.version < 1) {
      throw this.#mistake("`version` must be a whole number from 1");
    }
    if (this.isInWorkers) {
      const cure = "name a resource of workers in `workers`, or use `steps(…).saga` for a route";
      if (resource !== undefined) throw this.#mistake(`\`resource\` names a service: ${cure}`);
      if (!this.resource) throw this.#mistake("`workers` must name a resource of workers");
    } else if (!resource || workers !== undefined) {
      const cure = 'for workers, use `saga` from "handfast"';
      throw this.#mistake(`\`resource\` must name this service at the node; ${cure}`);
    }
    this.#checkUnions(settings.input, "input");
    if (settings.queue != null) this.#checkQueue(settings.queue);
  }

  /** Such as `order@1`. */
  get label(): string {
    return `${this.name}@${this.settings.version}`;
  }

  get isInWorkers(): boolean {
    return this.prefix === undefined;
  }

  /** Tells the node that only a response with `Handfast-Answer` is the result of a function. */
  get headers(): Record<string, string> {
    return this.prefix === undefined ? {} : { "handfast-marked-route": this.prefix };
  }

  /** The call of any saga's function, if that ran in the same way as this saga's functions. */
  callOf(name: string, version: number, step: string): string {
    const path = `/${name}/${version}/${step}`;
    return this.prefix === undefined ? `RUN ${path}` : `POST ${this.prefix}${path}`;
  }

  /** The definition of a version that is about to be stored. */
  definition(): wire.SagaDefinition {
    refuseUnclearNullTests(this, this.#branches);
    return this.uncheckedDefinition();
  }

  /** The definition to compare with a stored version, whose runs must go on whatever it says. */
  uncheckedDefinition(): wire.SagaDefinition {
    const input = jsonSchemaOf(this.settings.input);
    const settings = { ...this.#wireSettings(), edition: EDITION };
    const head = { name: this.name, ...settings, input, branches: [] };
    const whole = { ...new DefinitionStrings(true).saga(head), branches: this.#branches };
    return parseJson(stringifyJson(whole)) as wire.SagaDefinition;
  }

  addBranch(
    { output, onExhausted, ...branch }: Branch & Exhaustion & { output?: Schema },
    literalStrings = true,
  ): void {
    const { name } = branch;
    this.#checkName(name);
    if (this.isSealed)
      throw this.#mistake(
        `\`${name}\` is declared after the saga was ${this.isInWorkers ? "given to a worker" : "mounted"}`,
      );
    if (this.#find(name)) throw this.#mistake(`two branches are named \`${name}\``);
    // JSON would drop it silently, and with it perhaps a misspelt undo.
    const [stray] = Object.entries(branch).find(([, value]) => typeof value === "function") ?? [];
    if (stray) throw this.#mistake(`\`${stray}\` of \`${name}\` cannot be a function`);
    if ("concurrency" in branch) {
      const cure = "remove it, or use `limit`";
      throw this.#mistake(`\`concurrency\` of \`${name}\` limits only functions: ${cure}`);
    }
    if (onExhausted !== undefined && (branch.kind === "deliver" || branch.kind === "wait")) {
      throw this.#mistake(`\`onExhausted\` of \`${name}\` is only for steps: remove it`);
    }
    this.#checkSpelling(`\`${name}\``, "branch", branch);
    for (const field of ["retry", "undo_retry"] as const) {
      this.#checkSpelling(`\`${field}\` of \`${name}\``, "retry", branch[field]);
    }
    if (branch.kind === "wait" && branch.undo !== undefined) this.#checkUndoOfWait(branch);
    this.#checkLimit(name, branch.limit);
    this.#checkUnions(output, name);
    const alone = { name: this.name, version: 1, branches: [branch] };
    const written = new DefinitionStrings(literalStrings).saga(alone).branches;
    this.#branches.push(...written.map(exactBranch));
    if (onExhausted !== undefined) this.#stepOptions.set(name, { on_exhausted: onExhausted });
    if (output) this.outputs.set(name, { schema: output, isList: branch.for_each !== undefined });
  }

  addFunction(name: string, kind: Served["kind"], declared: Declared): void {
    // A spread leaves out the methods of a class.
    const whole = { ...declared, do: declared.do, undo: declared.undo, needs: declared.needs };
    const {
      do: work,
      undo,
      needs = [],
      concurrency,
      isolation,
      ...fields
    } = this.#withTimeouts(name, whole);
    if (concurrency !== undefined) this.#checkConcurrency(name, concurrency);
    if (isolation !== undefined) this.#checkIsolation(name, kind, isolation);
    if (typeof work !== "function" || !["function", "undefined"].includes(typeof undo)) {
      throw this.#mistake(`\`do\` and \`undo\` of \`${name}\` must be functions`);
    }
    if (undo && (kind === "delivery" || fields.no_return)) {
      throw this.#mistake(`the undo of \`${name}\` would never run: remove it`);
    }
    for (const needed of needs) this.#checkNeeded(name, needed);
    const { resource, isInWorkers } = this;
    const body = bodyOf(needs, fields, isInWorkers);
    const call = { call: this.callOf(this.name, this.settings.version, name), body };
    // Without a barrier, only the node has the output.
    const sendsOutput = isInWorkers && kind === "external";
    const undoCall = sendsOutput
      ? { ...call, body: { ...body, output: outputOf(name, true) } }
      : call;
    const retry = isInWorkers ? fields.retry : this.#retry(fields.retry);
    const own: Partial<Branch> =
      kind === "delivery" ? { kind: "deliver" } : { kind: "step", retry, undo: undo && undoCall };
    const checksDefaults = fields.when !== "aborted" && !this.#followsFunction(fields.after);
    this.addBranch({ ...fields, name, resource, do: call, ...own });
    this.functions.set(name, {
      kind,
      needs,
      do: work,
      undo,
      declared,
      checksDefaults,
      concurrency,
      isolation,
      faults: {},
    });
  }

  addWait(name: string, wait: DeclaredWait): void {
    const { undo } = wait;
    if (typeof undo !== "function")
      return this.addBranch({ ...wait, name, kind: "wait" } as Branch);
    if (wait.resource !== undefined) {
      throw this.#mistake(`the undo of \`${name}\` is a function: remove the wait's \`resource\``);
    }
    if ("needs" in wait) {
      const why = "may run long after the run has ended, and gets only the input and its signal";
      throw this.#mistake(`the undo of \`${name}\` ${why}: remove \`needs\``);
    }
    const { isolation, ...fields } = this.#withTimeouts(name, { ...wait, undo });
    if (isolation !== undefined) this.#checkIsolation(name, "delivery", isolation);
    const [needs, { resource }] = [[name], this];
    const body = bodyOf(needs, {}, this.isInWorkers);
    const call = { call: this.callOf(this.name, this.settings.version, name), body };
    this.addBranch({ ...fields, name, kind: "wait", resource, undo: call });
    this.functions.set(name, {
      kind: "delivery",
      isUndoOfWait: true,
      needs,
      do: undo,
      declared: wait,
      checksDefaults: false,
      isolation,
      faults: {},
    });
  }

  /** Whether the function's step, or else its saga, says `abort` for used-up retries. */
  aborts(name: string): boolean {
    const { defaults } = this.#wireSettings();
    const own = this.#find(name)?.on_exhausted ?? defaults?.steps?.[name]?.on_exhausted;
    return (own ?? defaults?.on_exhausted) === "abort";
  }

  /** The output of a step with a plain key that has returned `undefined`. */
  placeholderFor(name: string): object | null {
    const known = this.#outputsForNothing.get(name);
    if (known !== undefined) return known;
    const output = outputForNothing(name, String(this.functions.get(name)?.do), this.#branches);
    this.#outputsForNothing.set(name, output);
    if (output) {
      const why = 'a condition that tests its output takes that for "has run", not for null';
      const cure = `Test \`ran(${name})\` if that is meant, and otherwise return \`null\``;
      const what = `saga ${this.label}: \`${name}\` has returned undefined`;
      warn("HANDFAST_UNDEFINED_OUTPUT", `${what}, and ${why}. ${cure}, as in \`rows[0] ?? null\``);
    }
    return output;
  }

  /** The output for a step's result. Only the first loss of each step is reported. */
  outputFor(name: string, result: unknown): unknown {
    if (result === undefined) return null;
    const { output, losses } = writeOutput(result, name);
    // A result that nobody reads may be a by-product, such as a client that caches a promise.
    if (losses.length > 0 && !isOmitted(output) && this.#isRead(name)) refusePromises(result, name);
    if (losses.length > 0 && !this.#stepsWithLosses.has(name)) {
      this.#stepsWithLosses.add(name);
      const rule = "outputs travel as their JSON, which leaves out or changes these parts";
      warn("HANDFAST_OUTPUT", `saga ${this.label}: ${rule}. ${losses.join("; ")}`);
    }
    return output;
  }

  /** Moves options into `defaults`. A saga without them keeps the definition that is stored. */
  #wireSettings(): DefinitionSettings {
    const { onExhausted, releaseLocks, ...settings } = this.settings;
    const steps = { ...settings.defaults?.steps };
    for (const [name, own] of this.#stepOptions) steps[name] = { ...steps[name], ...own };
    const added = {
      ...(onExhausted !== undefined && { on_exhausted: onExhausted }),
      ...(releaseLocks !== undefined && { release_locks: releaseLocks }),
      ...(this.#stepOptions.size > 0 && { steps }),
    };
    if (Object.keys(added).length === 0) return settings;
    return { ...settings, defaults: { ...settings.defaults, ...added } };
  }

  #checkConcurrency(name: string, limit: number): void {
    const field = `\`concurrency\` of \`${name}\``;
    if (!this.isInWorkers) {
      throw this.#mistake(
        `${field} cannot limit a route: run the saga in workers, or use \`limit\``,
      );
    }
    if (!Number.isInteger(limit) || limit < 1 || limit > CONCURRENCY_MAX) {
      throw this.#mistake(`${field} must be a whole number from 1 to ${CONCURRENCY_MAX}`);
    }
  }

  #checkIsolation(name: string, kind: Served["kind"], level: IsolationLevel): void {
    const field = `\`isolation\` of \`${name}\``;
    if (kind === "external") {
      const cure = "remove it, or make the step a `transaction`";
      throw this.#mistake(`${field} has no effect, because the step has no transaction: ${cure}`);
    }
    if (!ISOLATION_LEVELS.includes(level)) {
      throw this.#mistake(`${field} must be one of "${ISOLATION_LEVELS.join('", "')}"`);
    }
  }

  #checkUndoOfWait({ name, id, resource }: Pick<Branch, "name" | "id" | "resource">): void {
    const subject = `the wait \`${name}\` has an undo`;
    if (id === undefined) {
      const cure = 'give it an `id`, such as `id: "data.charge"`';
      throw this.#mistake(`${subject}, so it must tell a repeat from a second signal: ${cure}`);
    }
    if (!resource) throw this.#mistake(`${subject}: name its receiver in \`resource\``);
  }

  #checkQueue(queue: NonNullable<DefinitionSettings["queue"]>): void {
    if (typeof queue === "object") this.#checkSpelling("`queue`", "queue", queue);
    const { key, concurrency } = queue;
    if (key == null && concurrency == null) {
      throw this.#mistake("`queue` must be an object with `key`, `concurrency` or both");
    }
    if (concurrency == null) return;
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > QUEUE_CONCURRENCY_MAX) {
      const range = `a whole number from 1 to ${QUEUE_CONCURRENCY_MAX}`;
      throw this.#mistake(`\`concurrency\` of \`queue\` must be ${range}`);
    }
  }

  #checkLimit(name: string, limit: unknown): void {
    const field = `\`limit\` of \`${name}\``;
    if (typeof limit === "number" || typeof limit === "string") {
      const inner = typeof limit === "number" ? `concurrency: ${limit}` : `rate: "${limit}"`;
      throw this.#mistake(`${field} is an object: write \`limit: { ${inner} }\``);
    }
    this.#checkSpelling(field, "limit", limit as object | undefined);
  }

  /** Whether a function may get this step's output. */
  #isRead(name: string): boolean {
    if (this.functions.get(name)?.undo) return true;
    return [...this.functions.values()].some(({ needs }) => needs.includes(name));
  }

  /** Whether a function has accepted the input in every run that reaches the next branch. */
  #followsFunction(after: Branch["after"]): boolean {
    return this.#branches.some(
      (one) =>
        this.functions.has(one.name) &&
        one.kind === "step" &&
        !(one.if ?? one.for_each ?? one.on_refusal === "continue") &&
        (after?.includes(one.name) ?? true),
    );
  }

  #checkUnions(schema: Schema | undefined, name: string): void {
    const lost = schema && isStandard(schema) && fieldLostInUnion(describe(schema, true));
    if (!lost) return;
    const why = "an earlier member of its union accepts the value without it";
    const cure = "give each member a literal that tells them apart";
    throw this.#mistake(`\`${nameOf(name, lost)}\` would be lost, because ${why}: ${cure}`);
  }

  /** Moves the timeouts to where the definition has them: `call_ms` of the retries. */
  #withTimeouts<T extends Omit<Declared, "do">>(
    name: string,
    declared: T,
  ): Omit<T, keyof (Timeout & UndoTimeout)> {
    const { timeout, timeout_ms, undo_timeout, undo_timeout_ms, ...rest } = declared;
    const limit = (field: string, text: unknown, ms: unknown, into: keyof Retries): Retries => {
      if (text === undefined && ms === undefined) return {};
      const mistake = (why: string) => this.#mistake(`\`${field}\` of \`${name}\` ${why}`);
      if (!this.isInWorkers) {
        const cure = `run the saga in workers, or limit the node's wait with \`${into}.call\``;
        throw mistake(`cannot stop a function on a route: ${cure}`);
      }
      if (into === "undo_retry" && !rest.undo) throw mistake("has no undo: remove it");
      const forms = [text, ms, rest[into]?.call, rest[into]?.call_ms];
      if (forms.filter((form) => form !== undefined).length > 1) {
        throw mistake(`is given twice, also as \`${field}_ms\` or \`${into}.call\`: keep one`);
      }
      const call_ms = msOf({ timeout: text as string, timeout_ms: ms as number }, "timeout") ?? 0;
      if (!Number.isInteger(call_ms) || call_ms < 1 || call_ms > TIMEOUT_MS_MAX) {
        throw mistake(`must be from 1 ms to a day, such as "10m", or a number in \`${field}_ms\``);
      }
      return { [into]: { ...rest[into], call_ms } };
    };
    const own = limit("timeout", timeout, timeout_ms, "retry");
    const call_ms = own.retry?.call_ms;
    const { call, call_ms: undoMs } = { ...this.settings.defaults?.undo_retry, ...rest.undo_retry };
    const isShared = call_ms !== undefined && rest.undo && (call ?? undoMs) === undefined;
    return {
      ...rest,
      ...own,
      ...(isShared && { undo_retry: { ...rest.undo_retry, call_ms } }),
      ...limit("undo_timeout", undo_timeout, undo_timeout_ms, "undo_retry"),
    };
  }

  /** The step's own fields win over the saga's defaults, and those over the SDK's. */
  #retry(own: wire.Retry | undefined): wire.Retry {
    const given = { ...this.settings.defaults?.retry, ...own };
    const attempts = given.attempts === undefined && { attempts: RETRY.attempts };
    const hasWithin = (given.within ?? given.within_ms) !== undefined;
    return { ...own, ...attempts, ...(!hasWithin && { within_ms: RETRY.within_ms }) };
  }

  #checkNeeded(name: string, needed: string): void {
    const earlier = this.#find(needed);
    if (earlier && earlier.kind !== "deliver") return;
    const why = earlier ? "is a delivery, and has no output" : "is not declared before it";
    throw this.#mistake(`\`${name}\` needs \`${needed}\`, which ${why}`);
  }

  #checkSpelling(subject: string, ...fields: Parameters<typeof misspeltField>): void {
    const mistake = misspeltField(...fields);
    if (mistake) throw this.#mistake(`${subject} ${mistake}`);
  }

  #checkName(name: string): void {
    if (typeof name === "string" && /^(?!\.\.?$)[\w.-]{1,64}$/.test(name)) return;
    throw this.#mistake(`the name \`${name}\` must be 1 to 64 letters, digits and . _ -`);
  }

  #find(name: string): wire.Branch | undefined {
    return this.#branches.find((branch) => branch.name === name);
  }

  #mistake(why: string): TypeError {
    return new TypeError(`saga ${this.label}: ${why}`);
  }
}

function outputOf(name: string, mayBeMissing: boolean): Template {
  const value = name.includes(".") ? `outputs["${name}"]` : name;
  return template(`{{${value}${mayBeMissing ? "?" : ""}}}`);
}

function bodyOf(
  needs: readonly string[],
  fields: Pick<Branch, "for_each" | "when">,
  isInWorkers: boolean,
): object {
  const isAfterAbort = fields.when === "aborted";
  const value = (name: string) => template(`{{${name}}}`);
  // The stored definitions of routes have no `?` after a name with a dot.
  const output = (name: string) =>
    outputOf(name, isAfterAbort && (isInWorkers || !name.includes(".")));
  return {
    input: value("input"),
    ...(needs.length > 0 && { outputs: Object.fromEntries(needs.map((n) => [n, output(n)])) }),
    ...(fields.for_each !== undefined && { item: value("item"), index: value("index") }),
    ...(isAfterAbort && { reason: value("reason") }),
  };
}
