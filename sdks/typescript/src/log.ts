/** What the SDK tells the operator of a service. */

import type { ServiceCall } from "./call.js";

const CAUSES_MAX = 8;
const REASON_MAX = 1000;
/** The node keeps 200 bytes of a reason, so the errors around the last cause share fewer. */
const WRAPPERS_MAX = 100;

/** Emits a warning of the process. */
export function warn(code: `HANDFAST_${string}`, message: string): void {
  process.emitWarning(message, { type: "HandfastWarning", code });
}

/** Names a call in a message. */
export function subjectOf({ attempt, kind, branch, gid }: ServiceCall): string {
  return `attempt ${attempt} of the ${kind} of \`${branch}\` in ${gid}`;
}

export function logFailure(error: unknown, call: ServiceCall | undefined): void {
  printFailure(call ? subjectOf(call) : "a call", error);
}

/** Prints only the stacks: the fields of an error, such as axios's, can hold credentials. */
export function printFailure(subject: string, error: unknown): void {
  const stacks = withCauses(error).map((one) => {
    const { stack } = Object(one) as { stack?: unknown };
    return typeof stack === "string" ? stack : describeThrown(one);
  });
  console.error(`Handfast: ${subject} has failed: ${stacks.join("\ncaused by: ")}`);
}

/**
 * The messages of an error and of its causes. Drizzle and `fetch` name the real fault only in a
 * cause, and the error of a connection to a host with several addresses has no message at all.
 */
export function reasonOf(error: unknown): string {
  const messages: string[] = [];
  for (const one of withCauses(error)) {
    const message = one instanceof Error ? one.message : describeThrown(one);
    // A wrapper often quotes its cause.
    if (message && !messages.at(-1)?.includes(message)) messages.push(message);
  }
  const last = messages.pop() ?? "an error without a message";
  const wrappers = messages.map((message) => message.slice(0, WRAPPERS_MAX / messages.length));
  // The node refuses half of a surrogate pair, and a body without a limit.
  return Buffer.from([...wrappers, last].join(": ").slice(0, REASON_MAX)).toString();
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
