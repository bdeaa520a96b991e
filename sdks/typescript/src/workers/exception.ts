/** Describes an error for the node. Its fields are left out, because they can hold credentials. */

import { type DescribeError, described } from "../handlers/describe-error.js";
import { describeThrown, withCauses } from "../log.js";
import type * as wire from "../wire.js";

const BYTES_MAX = 3000;
const TYPE_BYTES_MAX = 100;
const MESSAGE_BYTES_MAX = 1000;
const CAUSE_MESSAGE_BYTES_MAX = 200;
const CUT_MARK = "…";
const FRAME_WITH_FILE = /(?:[/\\]|node:)[^/\\]*:\d+:\d+\)?$/;

/** Cuts between characters, and replaces half of a surrogate pair. */
function cut(text: string, bytesMax: number): string {
  if (Buffer.byteLength(text) <= bytesMax) return Buffer.from(text).toString();
  const kept = Buffer.alloc(bytesMax - Buffer.byteLength(CUT_MARK));
  return kept.toString("utf8", 0, kept.write(text)) + CUT_MARK;
}

function partsOf(error: unknown): { type: string; message: string; frames: string[] } {
  const { name, message, stack, constructor } = Object(error) as Record<string, unknown>;
  // A subclass inherits the name `Error`, unless it sets its own.
  const className = typeof constructor === "function" && constructor.name;
  const type = typeof name === "string" && name !== "Error" ? name : className || "Error";
  const text = typeof message === "string" ? message : describeThrown(error);
  // A message can quote another stack.
  const lines =
    typeof stack === "string" ? stack.replace(text, (all) => all.replaceAll("\n", " ")) : "";
  const frames = lines.split("\n").filter((line) => /^\s+at /.test(line));
  return { type: cut(type, TYPE_BYTES_MAX), message: text, frames };
}

/** The innermost frames come first. Each cause gets its share of the room that is left. */
function stackOf(chain: unknown[], bytesMax: number, hasMessages: boolean): string {
  const parts: string[] = [];
  let left = bytesMax;
  for (const [at, { type, message, frames }] of chain.map(partsOf).entries()) {
    const quote = hasMessages ? `: ${cut(message, CAUSE_MESSAGE_BYTES_MAX)}` : "";
    const title = at === 0 ? [] : [`caused by: ${type}${quote}`];
    // The stack keeps the first message of an error whose message was changed afterwards.
    const lines = hasMessages ? frames : frames.filter((line) => FRAME_WITH_FILE.test(line));
    const part = cut([...title, ...lines].join("\n"), Math.floor(left / (chain.length - at)) - 1);
    left -= Buffer.byteLength(part) + 1;
    if (part) parts.push(part);
  }
  return parts.join("\n");
}

/** The error in at most 3,000 bytes. If the function was cancelled, the message says why. */
export function exceptionOf(
  error: unknown,
  signal: AbortSignal,
  describe?: DescribeError,
): Required<wire.WorkerException> {
  try {
    const { type, message: original } = partsOf(error);
    const own = describe ? described(describe, error) : original;
    if (own === undefined) return { type, message: "", stack: "" };
    const cancellation = signal.aborted && error !== signal.reason && (signal.reason as Error);
    const why = cancellation ? ` (cancelled, because ${cancellation.message})` : "";
    const message = cut(own, MESSAGE_BYTES_MAX) + why;
    const stack = stackOf(
      withCauses(error),
      BYTES_MAX - Buffer.byteLength(type + message),
      !describe,
    );
    return { type, message, stack };
  } catch {
    return { type: "Error", message: "a getter of the error throws", stack: "" };
  }
}
