// Outcomes, as the suite reads them.

import {
  AbortedError,
  type Handfast,
  type Outcome,
  PausedError,
  ProblemError,
  UnknownError,
} from "handfast";

export function shown(seen: Outcome): object {
  const { outcome, gid } = seen;
  if (seen.outcome === "aborted")
    return { outcome, gid, code: seen.code, ...(seen.retryable && { retryable: true }) };
  if (seen instanceof PausedError) return { outcome: "paused", gid, step: seen.step };
  if (seen.outcome === "unknown") return { outcome, gid };
  const steps = seen.transaction?.branches?.filter(({ kind }) => kind === "step") ?? [];
  const outputs = Object.fromEntries(steps.map(({ name }) => [name, seen.output(name)]));
  return { outcome, gid, outputs };
}

/** `begun` gives the gid once the application's own code may have thrown. */
export async function outcomeOf(
  hf: Handfast,
  running: Promise<Outcome>,
  begun: () => string | undefined = () => undefined,
): Promise<object> {
  try {
    return shown(await running);
  } catch (error) {
    if (error instanceof AbortedError || error instanceof UnknownError) return shown(error);
    // The next try was refused, so this is not the error of the last block.
    if (error instanceof ProblemError && error.code === "undo_stuck") throw error;
    const gid = begun();
    const seen = gid === undefined ? undefined : await hf.wait(gid, { timeoutMs: 0 });
    if (seen?.outcome === "aborted") return shown(seen);
    throw error;
  }
}
