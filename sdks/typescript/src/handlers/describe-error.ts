/** The application's hook for the text of an error, which may quote private data. */

import { messageOf } from "../errors.js";
import { warn } from "../log.js";

/** Gives the text that the node gets for an error. It must return at once, without a promise. */
export type DescribeError = (error: unknown) => string;

/** `undefined` if the hook fails. The error's own text must not take its place. */
export function described(describe: DescribeError, error: unknown): string | undefined {
  let why: string;
  try {
    const text: unknown = describe(error);
    if (typeof text === "string") return text;
    // An unhandled rejection would end the process.
    Promise.resolve(text).catch(() => undefined);
    why = "it must return a string";
  } catch (failure) {
    why = messageOf(failure);
  }
  warn("HANDFAST_HOOK", `\`describeError\` has failed, so only the error's type is sent: ${why}`);
  return undefined;
}
