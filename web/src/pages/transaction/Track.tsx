// One line of the timeline: the attempts of a branch, on the axis that all lines share.

import { duration, Icon } from "../../ui";
import { type Attempt, runsOf } from "./attempts";
import { MARKS, toneClass } from "./Mark";
import type { Scale } from "./scale";

/** The times that all lines show. `now` is absent once nothing more happens. */
export interface Frame {
  readonly scale: Scale;
  readonly decidedAt?: number;
  readonly now?: number;
}

export const endOf = (attempt: Attempt, now?: number): number =>
  attempt.mark === "working"
    ? Math.max(now ?? 0, attempt.at)
    : attempt.at + (attempt.isEarlier ? 0 : (attempt.took ?? 0));

const percent = (frame: Frame, at: number): string => `${frame.scale.place(at).toFixed(2)}%`;

function Upright({ frame, at, kind }: { frame: Frame; at?: number; kind: string }) {
  if (at === undefined) return null;
  return <line class={kind} x1={percent(frame, at)} x2={percent(frame, at)} y1="0" y2="100%" />;
}

function End({ frame, attempt }: { frame: Frame; attempt: Attempt }) {
  const { verb, result, took, answer, mark } = attempt;
  const words = [verb, result, verb && took !== undefined && duration(took), answer];
  return (
    <svg
      class={toneClass(mark)}
      x={percent(frame, endOf(attempt, frame.now))}
      y="50%"
      overflow="visible"
    >
      <title>{words.filter(Boolean).join(" · ")}</title>
      <circle class="tx-end" r="8" />
      <svg x="-5.5" y="-5.5" width="11" height="11">
        <Icon name={MARKS[mark][1]} />
      </svg>
    </svg>
  );
}

interface TrackProps {
  frame: Frame;
  attempts: readonly Attempt[];
  /** The time of the next attempt. */
  next?: number;
}

/** Screen readers skip it: the branch's details list the same attempts. */
export function Track({ frame, attempts, next }: TrackProps) {
  const last = attempts.at(-1);
  // Where they overlap, results lie on top of the attempts that had none.
  const ends = [...attempts].sort(
    (a, b) => Number(a.mark !== "unknown") - Number(b.mark !== "unknown"),
  );
  const span = (from: number, to: number) => ({ x1: percent(frame, from), x2: percent(frame, to) });
  const from = last ? endOf(last, frame.now) : frame.now;
  return (
    <svg class="tx-track" aria-hidden="true">
      <line class="tx-rail" x1="0" x2="100%" y1="50%" y2="50%" />
      <Upright frame={frame} at={frame.decidedAt} kind="tx-decided" />
      <Upright frame={frame} at={frame.now} kind="tx-now" />
      {next !== undefined && from !== undefined && (
        <g>
          <line class="tx-pause" {...span(from, next)} y1="50%" y2="50%" />
          <circle class="tx-planned" cx={percent(frame, next)} cy="50%" r="6" />
        </g>
      )}
      {attempts.map((one, index) => (
        <line
          key={index}
          class={`tx-call ${toneClass(one.mark)}`}
          {...span(one.at, endOf(one, frame.now))}
          y1="50%"
          y2="50%"
        />
      ))}
      {ends.map((attempt, index) => (
        <End key={index} frame={frame} attempt={attempt} />
      ))}
    </svg>
  );
}

/** The labels above the lines: the time since the first event, the decision and the present. */
export function Axis({ frame }: { frame: Frame }) {
  const { scale, decidedAt, now } = frame;
  const label = (at: number, y: number, text: string, kind = "") => {
    const place = scale.place(at);
    const anchor = place < 8 ? "start" : place > 92 ? "end" : "middle";
    return (
      <text
        key={`${y} ${text} ${at}`}
        class={kind}
        x={percent(frame, at)}
        y={y}
        text-anchor={anchor}
      >
        {text}
      </text>
    );
  };
  const isNear = (a: number, b?: number) =>
    b !== undefined && Math.abs(scale.place(a) - scale.place(b)) < 16;
  const [start = 0] = scale.ticks;
  const ticks = runsOf(scale.ticks, (at) => duration(at - start)).map(([first]) => first);
  return (
    <svg class="tx-track tx-axis" aria-hidden="true">
      {ticks.map((at) => label(at, 12, at === start ? "0" : `+${duration(at - start)}`))}
      {decidedAt !== undefined && label(decidedAt, 29, "decision", "tx-decided-label")}
      {now !== undefined && !isNear(now, decidedAt) && label(now, 29, "now", "tx-now-label")}
    </svg>
  );
}
