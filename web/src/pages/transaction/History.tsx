// The records of a transaction, and the attempts that only the node's memory has.

import { useState } from "preact/hooks";
import type { TimelineEntry, Transaction } from "../../api";
import { Button, Card, clock, type Column, duration, Empty, Table, timestamp } from "../../ui";
import { askedIn, type Attempt, labelOf, markOf, runsOf, timelineOf } from "./attempts";
import { bareAnswer, branchesOf, splitStack } from "./facts";
import { LongText } from "./LongText";
import { MarkBadge } from "./Mark";

/** A longer history shows only its latest lines at first. */
const LINES = 15;

/** The last of `times` entries that say the same. */
interface Line {
  entry: TimelineEntry;
  times: number;
  index: number;
  passed?: number;
}

const saidIn = ({ result, answer }: Attempt) => (result === "in progress" ? result : answer);

function linesOf(timeline: readonly TimelineEntry[]): Line[] {
  const runs = runsOf(timeline, (entry) => {
    const asked = askedIn(entry);
    const said = asked && saidIn(asked);
    return said ? JSON.stringify([entry.branch, asked?.verb, said]) : entry;
  });
  return runs.map((run, index) => {
    const [entry, before] = [run.at(-1) ?? run[0], runs[index - 1]?.at(-1)];
    return { entry, times: run.length, index, passed: before && entry.at_ms - before.at_ms };
  });
}

function When({ entry, passed }: Line) {
  return (
    <span class="mono small nowrap" title={timestamp(entry.at_ms)}>
      {clock(entry.at_ms)} <span class="muted">{passed ? `+${duration(passed)}` : ""}</span>
    </span>
  );
}

function What({ entry, times }: Line) {
  const asked = askedIn(entry);
  if (!asked) return <MarkBadge mark={markOf(entry.what)}>{labelOf(entry.what)}</MarkBadge>;
  return (
    <span class="muted nowrap">
      {asked.verb} called{times > 1 && ` ${times} times`}
    </span>
  );
}

function detailOf({ entry }: Line) {
  const asked = askedIn(entry);
  const took = asked ? asked.took : entry.took_ms;
  const text = asked ? saidIn(asked) : entry.detail;
  const notes = [
    (entry.tries ?? 0) > 1 && `attempt ${entry.tries}`,
    took === undefined ? asked?.result : duration(took),
  ];
  if (!text && !notes.some(Boolean)) return null;
  return (
    <>
      {text && <LongText text={bareAnswer(text)} />}
      <span class="muted small nowrap">{notes.filter(Boolean).join(" · ")}</span>
    </>
  );
}

const COLUMNS: Column<Line>[] = [
  { title: "Time", cell: (line) => <When {...line} /> },
  { title: "Event", cell: (line) => <What {...line} /> },
  { title: "Branch", cell: ({ entry }) => entry.branch },
  { title: "Detail", cell: detailOf },
  {
    title: "Record",
    align: "right",
    optional: true,
    cell: ({ entry }) => <span class="muted mono small">{entry.position ?? "–"}</span>,
  },
];

export function History({ tx }: { tx: Transaction }) {
  const [isAll, setAll] = useState(false);
  const withoutStack = (entry: TimelineEntry) => {
    const own = branchesOf(tx).filter(({ name }) => name === entry.branch);
    return entry.detail ? { ...entry, detail: splitStack(own, entry.detail)[0] } : entry;
  };
  const lines = linesOf(timelineOf(tx).map(withoutStack));
  const earlier = isAll ? 0 : Math.max(0, lines.length - LINES);
  const isInMemory = lines.some(({ entry }) => entry.position === undefined);
  return (
    <Card
      title="History"
      description={isInMemory && "Calls without a record are the latest that the node remembers."}
      actions={
        earlier > 0 && (
          <Button small onClick={() => setAll(true)}>
            Show {earlier} earlier
          </Button>
        )
      }
      flush
    >
      <Table
        label="History"
        columns={COLUMNS}
        rows={lines.slice(earlier)}
        rowKey={(line) => line.index}
        empty={
          <Empty title="Nothing is recorded yet">Its first record will be the decision.</Empty>
        }
      />
    </Card>
  );
}
