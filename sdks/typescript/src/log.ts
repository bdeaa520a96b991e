/** What the SDK tells the operator of a service. */

import type { ServiceCall } from "./call.js";

const CAUSES_MAX = 8;

/** Emits a warning of the process. */
export function warn(code: `HANDFAST_${string}`, message: string): void {
  process.emitWarning(message, { type: "HandfastWarning", code });
}

/** Names a call in a message. */
export function subjectOf({ attempt, kind, branch, gid }: ServiceCall): string {
  return `attempt ${attempt} of the ${kind} of \`${branch}\` in ${gid}`;
}

/** Prints only the stacks: the fields of an error, such as axios's, can hold credentials. */
export function logFailure(error: unknown, call: ServiceCall | undefined): void {
  const stacks = withCauses(error).map((one) => {
    const { stack } = Object(one) as { stack?: unknown };
    return typeof stack === "string" ? stack : describeThrown(one);
  });
  const subject = call ? subjectOf(call) : "a call";
  console.error(`Handfast: ${subject} has failed: ${stacks.join("\ncaused by: ")}`);
}

/** An error, and then its causes. The first error of an `AggregateError` counts as its cause. */
export function withCauses(error: unknown): unknown[] {
  const chain = [error];
  while (chain.length < CAUSES_MAX) {
    const { cause, errors } = Object(chain.at(-1)) as { cause?: unknown; errors?: unknown };
    const first: unknown =
      Array.isArray(errors) && errors[0] instanceof Error ? errors[0] : undefined;
    const next = cause ?? first;
    if (next === undefined || chain.includes(next)) break;
    chain.push(next);
  }
  return chain;
}

/** Describes a thrown value that has no stack. */
export function describeThrown(thrown: unknown): string {
  return typeof thrown === "object" && thrown ? "an object that is no Error" : String(thrown);
}
