/**
 * The output of a function that has returned nothing, in a version that was stored without an
 * edition. The conditions of such a version may take null for a step that has not run.
 */

import type * as wire from "../wire.js";

/** The only field of an output that is not null for a condition, and is null for a function. */
const MARK = "handfast.nothing";

const ABOUT_STEP = /\b(?:ran|refused|refusal|response)\([^)]*\)/g;
const IN_OUTPUTS = /\boutputs(?:\.(\w+)|\[\s*["']([^"']+)["']\s*\])/g;

const LAST_RETURN = /\breturn +([^;]*?);?\s*\}$/;
const ITEM = /(?:\]|\.at\([^()]*\))(?:\??\.\w+)*$/;

/** An output as a function gets it. */
export function unmarked(output: unknown): unknown {
  const fields = Object(output) as Record<string, unknown>;
  return fields[MARK] === true && Object.keys(fields).length === 1 ? null : output;
}

/** Null, unless a condition would then take the step for one that has not run. */
export function outputForNothing(
  name: string,
  source: string,
  branches: readonly wire.Branch[],
): object | null {
  const step = branches.find((branch) => branch.name === name);
  if (!step || step.for_each !== undefined) return null;
  const start = String.raw`(?<![\w.'"])${name.replaceAll(".", "\\.")}`;
  const whole = new RegExp(String.raw`${start}(?![\w.[])`);
  const emptyTest = new RegExp(
    String.raw`${start}(?:\s*[!=]=\s*\{\s*\}|\.size\()` +
      String.raw`|(?:\{\s*\}\s*[!=]=|size\()\s*${whole.source}`,
  );
  if (textsOf(branches).some((text) => emptyTest.test(text))) return {};
  const askers = branches.filter((branch) =>
    textsOf(branch).some((text) => /\bnull\b/.test(text) && whole.test(text)),
  );
  const isOptional = step.if !== undefined || step.on_refusal === "continue";
  // Any other step has run, unless the run has aborted, so the question is about its value.
  const mayBeLeftOut = isOptional || askers.every(({ when }) => when === "aborted");
  return askers.length > 0 && mayBeLeftOut && !returnsItem(source) ? { [MARK]: true } : null;
}

/**
 * Whether a function ends by returning an item of a list, so that `undefined` is a missing one.
 * A call or another variable does not count, because it may pass on a function's lack of a result.
 */
function returnsItem(source: string): boolean {
  const last = source.endsWith("}") ? (LAST_RETURN.exec(source)?.[1] ?? "") : source;
  if (!/^\w+$/.test(last)) return ITEM.test(last);
  return new RegExp(String.raw`\b(?:const|let|var)\b[^=;]*\[\s*${last}\s*[\],]`).test(source);
}

/** All strings, with each output under its plain name. */
function textsOf(tree: unknown): string[] {
  if (typeof tree === "string") return [tree.replace(ABOUT_STEP, "").replace(IN_OUTPUTS, "$1$2")];
  return typeof tree === "object" && tree ? Object.values(tree).flatMap(textsOf) : [];
}
