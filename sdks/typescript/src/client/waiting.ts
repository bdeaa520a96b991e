/** Runs that wait: their start, and the replies of their services. */

import type { BarrierCall, Settled } from "../barrier.js";
import { UnknownError } from "../errors.js";
import { parseJson } from "../json.js";
import type { Outcome } from "./outcome.js";
import type * as wire from "../wire.js";

/** A run that the node has. `Handfast.wait` gives its outcome, also in another process. */
export interface Started {
  readonly gid: string;
  readonly transaction: wire.Transaction;
}

/** Throws the outcome if it is an abort, or if the node has not answered. */
export function started(seen: Outcome): Started {
  if (seen.outcome === "aborted") throw seen;
  const { transaction, gid } = seen;
  if (!transaction) throw seen instanceof Error ? seen : new UnknownError("no answer", { gid });
  return { gid: transaction.gid, transaction };
}

/** The reply for a result of the barrier, if Handfast can be waiting for it. */
export function replyOf(
  { branch, kind }: BarrierCall,
  settled: Settled,
): wire.SendReply | undefined {
  if (settled.result === "late" || settled.result === "accepted") return undefined;
  const op = kind as wire.ReplyOp;
  const text = "answer" in settled ? Buffer.from(settled.answer).toString() : "";
  const output = text && kind === "do" ? parseJson(text) : undefined;
  if (settled.result === "done" || settled.result === "empty") return { branch, op, output };
  // By code points, because half of a surrogate pair is no valid text.
  const reason = Array.from(text).slice(0, 256).join("") || settled.result;
  return { branch, op, result: "refused", output, reason };
}
