/** A saga in code without its types: checks what is declared, and builds the definition. */

import { warn } from "../log.js";
import { exactBranch } from "../request.js";
import { parseJson, stringifyJson } from "../json.js";
import { type Branch, DefinitionStrings } from "../strings.js";
import { template } from "../template.js";
import type * as wire from "../wire.js";
import { outputForNothing } from "./nothing.js";
import { type Schema, describe, isStandard, jsonSchemaOf } from "./schema.js";
import { nameOf } from "./trees.js";
import type { SagaSettings, Served } from "./types.js";
import { fieldLostInUnion } from "./unions.js";

/** Long enough for a restart or a rolling deployment, which the node's 30 s are not. */
const RETRY = { attempts: 10, within_ms: 900_000 };

/** A function branch as its user has written it. */
export type Declared = Pick<Served, "do" | "undo"> &
  Omit<Branch, "name" | "do" | "undo"> & { needs?: readonly string[] };

/** The path below which a version's functions are served. */
export function pathOfVersion(prefix: string, name: string, version: number): string {
  return `${prefix}/${name}/${version}/`;
}

/** The branches and functions of one version of a saga. */
export class Declaration {
  readonly functions = new Map<string, Served>();
  /** The schemas of the outputs of waits and ordinary branches. */
  readonly outputs = new Map<string, { schema: Schema; isList: boolean }>();
  /** Set once it is served: a later branch would be missing from the stored definition. */
  isSealed = false;
  readonly #branches: wire.Branch[] = [];
  readonly #outputsForNothing = new Map<string, object | null>();

  constructor(
    readonly name: string,
    readonly settings: SagaSettings,
    readonly prefix: string,
  ) {
    this.#checkName(name);
    if (!Number.isSafeInteger(settings.version) || settings.version < 1) {
      throw this.#mistake("`version` must be a whole number from 1");
    }
    if (!settings.resource) throw this.#mistake("`resource` must name this service at the node");
    this.#checkUnions(settings.input, "input");
  }

  /** Such as `order@1`. */
  get label(): string {
    return `${this.name}@${this.settings.version}`;
  }

  /** Tells the node that only a response with `Handfast-Answer` is the result of a function. */
  get headers(): Record<string, string> {
    return { "handfast-marked-route": this.prefix };
  }

  definition(): wire.SagaDefinition {
    const input = jsonSchemaOf(this.settings.input);
    const head = { name: this.name, ...this.settings, resource: undefined, input, branches: [] };
    const whole = { ...new DefinitionStrings(true).saga(head), branches: this.#branches };
    return parseJson(stringifyJson(whole)) as wire.SagaDefinition;
  }

  addBranch({ output, ...branch }: Branch & { output?: Schema }, literalStrings = true): void {
    const { name } = branch;
    this.#checkName(name);
    if (this.isSealed) throw this.#mistake(`\`${name}\` is declared after the saga was mounted`);
    if (this.#find(name)) throw this.#mistake(`two branches are named \`${name}\``);
    // JSON would drop it silently, and with it perhaps a misspelt undo.
    const [stray] = Object.entries(branch).find(([, value]) => typeof value === "function") ?? [];
    if (stray) throw this.#mistake(`\`${stray}\` of \`${name}\` cannot be a function`);
    this.#checkUnions(output, name);
    const alone = { name: this.name, version: 1, branches: [branch] };
    const written = new DefinitionStrings(literalStrings).saga(alone).branches;
    this.#branches.push(...written.map(exactBranch));
    if (output) this.outputs.set(name, { schema: output, isList: branch.for_each !== undefined });
  }

  addFunction(name: string, kind: Served["kind"], declared: Declared): void {
    const { do: work, undo, needs = [], ...fields } = declared;
    if (typeof work !== "function" || !["function", "undefined"].includes(typeof undo)) {
      throw this.#mistake(`\`do\` and \`undo\` of \`${name}\` must be functions`);
    }
    if (undo && (kind === "delivery" || fields.no_return)) {
      throw this.#mistake(`the undo of \`${name}\` would never run: remove it`);
    }
    for (const needed of needs) this.#checkNeeded(name, needed);
    const { resource, version } = this.settings;
    const path = pathOfVersion(this.prefix, this.name, version) + name;
    const call = { call: `POST ${path}`, body: bodyOf(needs, fields) };
    const own: Partial<Branch> =
      kind === "delivery"
        ? { kind: "deliver" }
        : { kind: "step", retry: this.#retry(fields.retry), undo: undo && call };
    const checksInput = fields.when !== "aborted" && !this.#followsFunction(fields.after);
    this.addBranch({ ...fields, name, resource, do: call, ...own });
    this.functions.set(name, { kind, needs, do: work, undo, checksInput, faults: {} });
  }

  /** The output of a step that has returned `undefined`, which may be `void` or a missing row. */
  outputForUndefined(name: string): object | null {
    const known = this.#outputsForNothing.get(name);
    if (known !== undefined) return known;
    const output = outputForNothing(name, String(this.functions.get(name)?.do), this.#branches);
    this.#outputsForNothing.set(name, output);
    if (output) {
      const why = 'a condition that tests its output takes that for "has run", not for null';
      const cure = "Return a value such as `true` if that is meant, and otherwise `null`";
      const what = `saga ${this.label}: \`${name}\` has returned undefined`;
      warn("HANDFAST_UNDEFINED_OUTPUT", `${what}, and ${why}. ${cure}, as in \`rows[0] ?? null\``);
    }
    return output;
  }

  /** Whether a function may get this step's output. */
  isRead(name: string): boolean {
    // An undo always gets the output, and only its source shows whether it takes it.
    if (/\boutput\b/.test(String(this.functions.get(name)?.undo))) return true;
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

function bodyOf(needs: readonly string[], fields: Pick<Branch, "for_each" | "when">): object {
  const isAfterAbort = fields.when === "aborted";
  const value = (name: string) => template(`{{${name}}}`);
  const output = (name: string) =>
    value(name.includes(".") ? `outputs["${name}"]` : isAfterAbort ? `${name}?` : name);
  return {
    input: value("input"),
    ...(needs.length > 0 && { outputs: Object.fromEntries(needs.map((n) => [n, output(n)])) }),
    ...(fields.for_each !== undefined && { item: value("item"), index: value("index") }),
    ...(isAfterAbort && { reason: value("reason") }),
  };
}
