// An axis on which a call of 2 ms and a pause of an hour are both visible.

export interface Scale {
  /** The place of one of the times, from 0 to 100. */
  readonly place: (at: number) => number;
  /** Times that are far enough apart to be labelled. */
  readonly ticks: readonly number[];
}

const TICK_DISTANCE = 22;
/** Keeps events apart that follow each other at once. */
const LEAST_ROOM = 3;

/** The room between two neighbouring times grows with the logarithm of their distance. */
export function scaleOf(all: readonly number[]): Scale {
  const times = [...new Set(all)].sort((a, b) => a - b);
  const sums = new Map<number, number>();
  let total = 0;
  times.forEach((at, index) => {
    if (index > 0) total += LEAST_ROOM + Math.log1p(at - (times[index - 1] ?? at));
    sums.set(at, total);
  });
  const place = (at: number): number => (total > 0 ? ((sums.get(at) ?? 0) / total) * 100 : 0);
  const ticks = times.slice(0, 1);
  for (const at of times.slice(1)) {
    const isApart = place(at) - place(ticks.at(-1) ?? at) >= TICK_DISTANCE;
    if (at === times.at(-1) || (isApart && place(at) <= 100 - TICK_DISTANCE)) ticks.push(at);
  }
  return { place, ticks };
}
