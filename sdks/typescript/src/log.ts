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
  const stacks: string[] = [];
  for (let one = error; stacks.length < CAUSES_MAX;) {
    const { stack, cause } = Object(one) as { stack?: unknown; cause?: unknown };
    stacks.push(typeof stack === "string" ? stack : describe(one));
    if (cause === undefined) break;
    one = cause;
  }
  const subject = call ? subjectOf(call) : "a call";
  console.error(`Handfast: ${subject} has failed: ${stacks.join("\ncaused by: ")}`);
}

function describe(thrown: unknown): string {
  return typeof thrown === "object" && thrown ? "an object that is no Error" : String(thrown);
}
