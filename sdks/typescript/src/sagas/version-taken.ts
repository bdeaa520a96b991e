/** A version also changes through what it shares with a newer one, and raising it is no cure then. */

import { ProblemError } from "../errors.js";

const SHARED_INPUT =
  "If this version shares its input type with a newer one, give it its own unchanged copy of " +
  "that type, and change only the newer version's.";
const NEWER_CHILD =
  "If the saga that it starts has a new version, let this version keep starting the old one, and " +
  "start the new one from a new version of this saga.";

/** Adds the cure for versions that run side by side, if the difference can come from that. */
export function explainVersionTaken(error: unknown): unknown {
  if (!(error instanceof ProblemError) || error.code !== "saga_version_taken") return error;
  const { problem } = error;
  const [, path = ""] = /differs at `([^`]*)`/.exec(problem.detail) ?? [];
  const withCure = (cure: string) =>
    new ProblemError({ ...problem, cure: `${cure} ${problem.cure ?? ""}`.trim() });
  if (/^input(\.|$)/.test(path)) return withCure(SHARED_INPUT);
  return /^branches\..+\.do\.body\.version$/.test(path) ? withCure(NEWER_CHILD) : error;
}
