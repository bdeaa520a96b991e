// The range for the last change. Its times are absolute, so a shared address keeps its meaning.

import { useEffect, useRef } from "preact/hooks";
import { type ListFilter, nodeNow } from "../../api";
import { Segments } from "../../ui";

type Range = Pick<ListFilter, "since_ms" | "until_ms">;

const MINUTE_MS = 60_000;

/** The start of a day in the viewer's calendar, in which not every day has 24 hours. */
function midnight(daysAgo: number): number {
  const now = new Date();
  return new Date(now.getFullYear(), now.getMonth(), now.getDate() - daysAgo).getTime();
}

function presets(): Record<string, Range> {
  return {
    "Any time": {},
    "Last hour": { since_ms: (Math.floor(nodeNow() / MINUTE_MS) - 60) * MINUTE_MS },
    Today: { since_ms: midnight(0) },
    Yesterday: { since_ms: midnight(1), until_ms: midnight(0) },
  };
}

/** `2026-03-01T14:03` in the viewer's time zone, or nothing. */
function fieldValue(ms = NaN): string {
  const shifted = new Date(ms - new Date(ms).getTimezoneOffset() * MINUTE_MS);
  return Number.isNaN(shifted.getTime()) ? "" : shifted.toISOString().slice(0, 16);
}

function TimeField(props: { label: string; ms?: number; onChange: (ms?: number) => void }) {
  const input = useRef<HTMLInputElement>(null);
  // With `value`, each refresh of the list would overwrite a time that is half typed.
  useEffect(() => {
    const value = fieldValue(props.ms);
    if (input.current && input.current.value !== value) input.current.value = value;
  }, [props.ms]);
  const report = ({ value, validity }: HTMLInputElement) => {
    if (validity.valid) props.onChange(value ? new Date(value).getTime() : undefined);
  };
  return (
    <label class="txs-time">
      <span class="muted">{props.label}</span>
      <input
        ref={input}
        type="datetime-local"
        min="1971-01-01T00:00"
        max="9999-01-01T00:00"
        onChange={(event) => report(event.currentTarget)}
      />
    </label>
  );
}

export function TimeFilter({
  range,
  onChange,
}: {
  range: Range;
  onChange: (range: Range) => void;
}) {
  const all = Object.entries(presets());
  const chosen = all.find(
    ([, one]) => one.since_ms === range.since_ms && one.until_ms === range.until_ms,
  );
  return (
    <>
      <Segments
        label="Time of the last change"
        value={chosen?.[0] ?? ""}
        options={all.map(([label]) => ({ value: label, label }))}
        onChange={(name) =>
          onChange({ since_ms: undefined, until_ms: undefined, ...presets()[name] })
        }
      />
      <TimeField
        label="Since"
        ms={range.since_ms}
        onChange={(since_ms) => onChange({ since_ms })}
      />
      <TimeField
        label="Until"
        ms={range.until_ms}
        onChange={(until_ms) => onChange({ until_ms })}
      />
    </>
  );
}
