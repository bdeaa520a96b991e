/** Folds the rounds of a loop into its first, so that a run's graph stays small. */
import type { FlowEvent, FlowRun } from "../../api";

/** An event, and its repeats in later rounds of a loop. */
export interface Folded {
  /** The index of the event in the run. */
  index: number;
  event: FlowEvent;
  cause?: Folded;
  times: number;
  /** Whether it lies on a way that leads back. */
  loops: boolean;
  /** The earlier events that it causes again. */
  backTo: Set<Folded>;
}

/** From `last` back along the causes, up to the one that `event` repeats; if there is one. */
function roundOf(event: FlowEvent, last: Folded | undefined): Folded[] {
  const round: Folded[] = [];
  for (let one = last; one; one = one.cause) {
    round.push(one);
    if (one.event.type === event.type && one.event.source === event.source) return round;
  }
  return [];
}

/** What stands for each event of the run. Without a loop, each stands for itself. */
export function foldRounds({ events, loop }: FlowRun): Folded[] {
  const folded: Folded[] = [];
  const made = new Map<string, Folded>();
  for (const [index, event] of events.entries()) {
    const cause = event.cause == null ? undefined : folded[event.cause];
    const round = loop ? roundOf(event, cause) : [];
    const first = round.at(-1);
    if (first) cause?.backTo.add(first);
    for (const one of round) one.loops = true;
    const key = JSON.stringify([cause?.index, event.type, event.source]);
    const same = first ?? (cause && cause.times > 1 ? made.get(key) : undefined);
    const one = same ?? { index, event, cause, times: 0, loops: false, backTo: new Set() };
    if (!same) made.set(key, one);
    one.times++;
    folded.push(one);
  }
  return folded;
}
