import type { Overview, StateCounts } from "../../api";
import { href } from "../../router";
import { Badge, count, duration, lookOf, type Tone } from "../../ui";
import { HOUR_MS } from "./history";

const STAGES: [string, Tone, Exclude<keyof StateCounts, "waiting">[], string?][] = [
  ["Not decided", "info", ["preparing", "running", "deciding"]],
  ["Voted yes", "voted", ["held"], "Nothing is decided yet"],
  ["Decided, not applied", "decided", ["committing", "aborting", "mixed"]],
  ["Applied", "ok", ["committed", "aborted"]],
];

/** These are named only while a transaction is in them. */
const RARE = ["deciding", "mixed"];

/** The transactions on their way from the vote to the end. */
export function Stages({ overview }: { overview: Overview }) {
  const { counts, at_ms, started_at_ms, counted_since_ms: since = started_at_ms } = overview;
  const time = duration(Math.min(Math.max(at_ms - since, 1000), HOUR_MS));
  return (
    <ol class="overview-stages" aria-label="Transactions by stage">
      {STAGES.map(([name, tone, states, hint]) => (
        <li key={name} class="stat">
          <Badge tone={tone}>{name}</Badge>
          <span>
            <span class="stat-value">
              {count(states.reduce((sum, state) => sum + counts[state], 0))}
            </span>{" "}
            <span class="muted small">{tone === "ok" ? `in the last ${time}` : "now"}</span>
          </span>
          <span class="overview-states small muted">
            {states
              .filter((state) => counts[state] > 0 || !RARE.includes(state))
              .map((state) => (
                <a key={state} href={href("transactions", undefined, { state })}>
                  {count(counts[state])} {lookOf(state).word.toLowerCase()}
                </a>
              ))}
            {hint}
          </span>
        </li>
      ))}
      {!!counts.waiting && (
        <li class="stat">
          <Badge tone="info" icon="pause">
            Waiting
          </Badge>
          <span>
            <span class="stat-value">{count(counts.waiting)}</span>{" "}
            <span class="muted small">now</span>
          </span>
          <a class="small" href={href("transactions", undefined, { waiting: "true" })}>
            for a signal, a time, a reply or a lock
          </a>
        </li>
      )}
    </ol>
  );
}
