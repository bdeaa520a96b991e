import { createStore, useStore } from "../api/store";
import { nodeNow } from "../api/time";
import { duration, timestamp } from "./format";

const ticks = createStore(0);
setInterval(() => document.hidden || ticks.set(ticks.get() + 1), 1000);

/** The time at the node. The component is drawn again each second. */
export function useNow(): number {
  useStore(ticks);
  return nodeNow();
}

/** `3 min ago` or `in 5 s`, with the exact time as its title. */
export function Time({ ms }: { ms: number }) {
  const age = useNow() - Number(ms);
  const span = duration(Math.floor(Math.abs(age) / 1000) * 1000);
  const text = Math.abs(age) < 1000 ? "now" : age > 0 ? `${span} ago` : `in ${span}`;
  return (
    <span class="time" title={timestamp(ms)}>
      {text}
    </span>
  );
}
