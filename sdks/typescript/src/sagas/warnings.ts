/** What a worker or a route reports about each of its sagas when it starts. */

import { type Edition, mentionMissingEditions } from "../edition.js";
import { warn } from "../log.js";
import type * as wire from "../wire.js";
import type { Declaration } from "./declaration.js";
import { defaultsIn, isTime } from "./defaults.js";
import { describe, isStandard } from "./schema.js";
import { isTree } from "./trees.js";

/** @param others What serves the sagas, such as `client`, each with its edition. */
export function mentionEditions(
  sagas: readonly Declaration[],
  others: Record<string, Edition | undefined>,
): void {
  const labels = sagas.map(({ label }) => label).join(", ");
  const areSagasNamed = sagas.some(({ settings }) => !settings.edition);
  const pronoun = sagas.length === 1 ? "its" : "their";
  const describe = (name: string) =>
    areSagasNamed ? `${pronoun} ${name}` : `the ${name} of ${labels}`;
  mentionMissingEditions([
    ...sagas.map(({ label, settings }) => [label, settings.edition] as const),
    ...Object.entries(others).map(([name, edition]) => [describe(name), edition] as const),
  ]);
}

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

/** Return types do not exist at run time, so any function may return nothing. */
function warnOfNullTests(saga: Declaration, branches: readonly wire.Branch[]): void {
  const conditions = textsIn(branches.map((one) => [one.if, one.require, one.accept])).join("\n");
  for (const { name, for_each } of branches) {
    if (!saga.functions.has(name) || for_each !== undefined) continue;
    const escaped = name.replaceAll(".", "\\.");
    const forms = String.raw`(?:outputs\.)?${escaped}|outputs\[\s*["']${escaped}["']\s*\]`;
    const output = String.raw`(?<![\w.'"])(?:${forms})(?![\w.[])`;
    const nullTest = new RegExp(String.raw`${output}\s*[!=]=\s*null\b|\bnull\s*[!=]=\s*${output}`);
    if (!nullTest.test(conditions)) continue;
    warn(
      "HANDFAST_NULL_TEST",
      `saga ${saga.label}: a condition compares \`${name}\` with null, which can also be the ` +
        "output of a function that has succeeded and returned nothing. To test the step, write " +
        `\`refused(${name})\` or \`ran(${name})\` in the saga's next version`,
    );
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
