/** Whether `recording` of `handfast/testing` stands in for the node. Only tests load the rest. */

import { UsageError } from "../errors.js";
import type { Recorder } from "./recording.js";

/** It holds for the whole process, so that it reaches the clients that the application has made. */
export const testMode: { recorder?: Recorder | undefined } = {};

/** The error for work that cannot be recorded. */
export function needsNode(work: string, cure = "stop it, and use `startNode`"): UsageError {
  return new UsageError(`${work} needs a node, but \`recording()\` is on: ${cure}`);
}
