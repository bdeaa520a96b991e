/** The overview, polled so that each answer has only the samples that are new. */
import { useEffect, useRef, useState } from "preact/hooks";
import { type Live, type Overview, type Sample, useLive } from "../../api";

/** How far the charts look back. */
export const HOUR_MS = 3_600_000;

/** The older samples of the same start of the node, followed by those of the answer. */
function join(before: Overview | undefined, answer: Overview): Sample[] {
  const kept = before?.started_at_ms === answer.started_at_ms ? before.samples : [];
  const first = answer.samples[0]?.at_ms ?? Infinity;
  const older = kept.filter(({ at_ms }) => at_ms < first && at_ms > answer.at_ms - HOUR_MS);
  return [...older, ...answer.samples];
}

/** The live overview, with all samples of the last hour. */
export function useOverview(): Live<Overview> {
  const [after, setAfter] = useState(0);
  const live = useLive<Overview>("v1/overview", { after_ms: after });
  const known = useRef<{ data: Overview; answer: Overview }>(undefined);
  const { data: answer, error } = live;
  if (answer && answer !== known.current?.answer) {
    known.current = { answer, data: { ...answer, samples: join(known.current?.data, answer) } };
  }
  // A new address is a new poll, so it changes only when the answers have grown.
  const next = answer && answer.samples.length > 6 ? answer.samples.at(-1)?.at_ms : undefined;
  useEffect(() => {
    if (next !== undefined) setAfter(next);
  }, [next]);
  const isRefused = error?.refused && !answer;
  return { ...live, data: isRefused ? undefined : known.current?.data };
}
