import type { SagaQueue } from "../../api";
import { href } from "../../router";
import { Card, type Column, duration, plural, Table, timestamp, useNow } from "../../ui";
import { QueueCause } from "../transaction/QueueCause";
import "./overview.css";

/** The address of the list of a saga's queued runs. */
export const queueHref = (saga: string): string =>
  href("transactions", undefined, { state: "queued", saga });

function TimeWaited({ sinceMs }: { sinceMs: number }) {
  const seconds = Math.max(1, Math.floor((useNow() - sinceMs) / 1000));
  return (
    <span class="nowrap" title={`Since ${timestamp(sinceMs)}`}>
      {duration(seconds * 1000)}
    </span>
  );
}

const COLUMNS: Column<SagaQueue>[] = [
  { title: "Saga", cell: ({ saga }) => <a href={href("sagas", saga)}>{saga}</a> },
  {
    title: "Queued",
    cell: ({ saga, count }) => (
      <a class="nowrap" href={queueHref(saga)}>
        {plural(count, "run")}
      </a>
    ),
  },
  { title: "Longest wait", cell: ({ oldest }) => <TimeWaited sinceMs={oldest.since_ms} /> },
  {
    title: "Oldest run",
    cell: ({ oldest_gid, oldest }) => (
      <span class="overview-oldest">
        <a class="mono" href={href("transactions", oldest_gid)}>
          {oldest_gid}
        </a>{" "}
        waits for <QueueCause queued={oldest} />
      </span>
    ),
  },
];

/** A row for each saga that has queued runs. */
export function QueuedRuns({ all }: { all: SagaQueue[] }) {
  if (all.length === 0) return null;
  return (
    <Card
      title="Queued runs"
      description="These runs have not begun. They wait for a slot or their locks, and their deadlines do not run."
      flush
    >
      <Table label="Queued runs" columns={COLUMNS} rows={all} rowKey={({ saga }) => saga} />
    </Card>
  );
}
