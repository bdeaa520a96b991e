/** What a worker or a route reports about each of its sagas when it starts. */

import { warn } from "../log.js";
import type * as wire from "../wire.js";
import type { Declaration } from "./declaration.js";
import { defaultsIn, isTime } from "./defaults.js";
import { describe, isStandard } from "./schema.js";
import { isTree } from "./trees.js";

/** Emits the findings of lint, and those that only the SDK can make. */
export function warnAtStart(saga: Declaration, { findings = [], definition }: wire.Saga): void {
  for (const { code, branch, message, better } of findings) {
    const place = branch ? ` at \`${branch}\`` : "";
    const cure = better ? `. Better: ${better}` : "";
    warn("HANDFAST_LINT", `saga ${saga.label}: ${code}${place}: ${message}${cure}`);
  }
  warnOfNullTests(saga, definition.branches);
  warnOfTimeDefaults(saga, definition.input);
}

function conditionsIn(branches: readonly wire.Branch[]): string {
  return textsIn(branches.map((one) => [one.if, one.require, one.accept])).join("\n");
}

/** The functions whose output a condition compares with null. */
function nullTests(saga: Declaration, branches: readonly wire.Branch[]): wire.Branch[] {
  const conditions = conditionsIn(branches);
  return branches.filter(({ name, kind, for_each }) => {
    if (!saga.functions.has(name) || kind === "wait" || for_each !== undefined) return false;
    const output = String.raw`(?<![\w.'"])(?:${formsOf(name)})(?![\w.[])`;
    const nullTest = new RegExp(String.raw`${output}\s*[!=]=\s*null\b|\bnull\s*[!=]=\s*${output}`);
    return nullTest.test(conditions);
  });
}

/** A pattern for the ways in which a condition names a step's output. */
function formsOf(name: string): string {
  const escaped = name.replaceAll(".", "\\.");
  return String.raw`(?:outputs\.)?${escaped}|outputs\[\s*["']${escaped}["']\s*\]`;
}

function nullTestMessage(saga: Declaration, name: string): string {
  return (
    `saga ${saga.label}: a condition compares \`${name}\` with null, which can also be the ` +
    "output of a function that has succeeded and returned nothing. To test the step, write " +
    `\`refused(${name})\` or \`ran(${name})\``
  );
}

/** Return types do not exist at run time, so any function may return nothing. */
function warnOfNullTests(saga: Declaration, branches: readonly wire.Branch[]): void {
  for (const { name } of nullTests(saga, branches)) {
    warn("HANDFAST_NULL_TEST", `${nullTestMessage(saga, name)} in the saga's next version`);
  }
}

/** @throws TypeError if null may mean both that a step did not run and that it returned nothing. */
export function refuseUnclearNullTests(saga: Declaration, branches: readonly wire.Branch[]): void {
  for (const branch of nullTests(saga, branches)) {
    const mayNotRun = branch.if !== undefined || branch.on_refusal === "continue";
    const asks = new RegExp(String.raw`\b(?:ran|refused)\(\s*(?:${formsOf(branch.name)})\s*\)`);
    if (mayNotRun && !asks.test(conditionsIn(branches)))
      throw new TypeError(nullTestMessage(saga, branch.name));
  }
}

function textsIn(value: unknown): string[] {
  if (typeof value === "string") return [value];
  return isTree(value) ? Object.values(value).flatMap(textsIn) : [];
}

function warnOfTimeDefaults({ label, settings: { input } }: Declaration, stored: unknown): void {
  if (!input || !isStandard(input)) return;
  for (const { field, value } of defaultsIn(stored ?? describe(input, true))) {
    if (!isTime(value)) continue;
    const effect = stored ? "keeps getting the stored value" : "reads it anew in each step";
    warn(
      "HANDFAST_DEFAULT",
      `saga ${label}: the default of \`${field}\` looks like a time. If it comes from the clock, ` +
        `send that field in a run that is started by the saga's name, which otherwise ${effect}`,
    );
  }
}
