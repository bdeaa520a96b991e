/** Sums of the counts of runs. */
import type { VersionRuns } from "../../api";

type Total = "open" | "stuck" | "aborted" | "decided";

/** The counts of several versions together. */
export function totals(versions: VersionRuns[]): Record<Total, number> {
  const sum = (of: (runs: VersionRuns) => number) =>
    versions.reduce((total, runs) => total + of(runs), 0);
  return {
    open: sum((runs) => runs.open),
    stuck: sum((runs) => runs.stuck),
    aborted: sum((runs) => runs.aborted),
    decided: sum((runs) => runs.committed + runs.aborted + runs.mixed),
  };
}

/** `12 %`. Only none is 0 %, and only all is 100 %. */
export function share(part: number, whole: number): string {
  const percent = Math.round((100 * part) / Math.max(whole, 1));
  if (percent === 0 && part > 0) return "< 1 %";
  return percent === 100 && part < whole ? "> 99 %" : `${percent} %`;
}
