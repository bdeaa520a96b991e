import type { WorkerQueue } from "../../api";
import { href } from "../../router";
import { Badge, Card, type Column, count, duration, Table } from "../../ui";

/** The runs of a saga, which is given with its version. */
const runsHref = (saga: string) =>
  href("transactions", undefined, { state: "open", saga: saga.replace(/@\d+$/, "") });

/** The functions that still run after their timeout. */
export const OVERDUE: Column<{ overdue?: number }> = {
  title: "Overdue",
  align: "right",
  cell: ({ overdue }) => (overdue ? <Badge tone="danger">{count(overdue)}</Badge> : "–"),
};

const COLUMNS: Column<WorkerQueue>[] = [
  {
    title: "Saga",
    cell: ({ saga }) => (
      <a class="mono" href={runsHref(saga)}>
        {saga}
      </a>
    ),
  },
  { title: "Resource", optional: true, cell: ({ resource }) => resource },
  {
    title: "Workers",
    align: "right",
    cell: ({ workers }) => (workers === 0 ? <Badge tone="danger">None</Badge> : count(workers)),
  },
  { title: "Running", align: "right", cell: ({ running }) => count(running) },
  OVERDUE,
  { title: "Waiting", align: "right", cell: ({ waiting }) => count(waiting) },
  {
    title: "Longest wait",
    align: "right",
    cell: ({ waiting, oldest_waiting_ms: ms }) => (waiting === 0 ? "–" : duration(ms)),
  },
  {
    title: "Pending starts",
    align: "right",
    optional: true,
    cell: ({ pending_starts: starts }) => (starts ? count(starts) : "–"),
  },
];

/** The workers and calls of each version of a saga. */
export function Queues({ all }: { all: WorkerQueue[] }) {
  return (
    <Card title="Calls of workers" description="By the version of their saga" flush>
      <Table
        label="Calls of workers"
        columns={COLUMNS}
        rows={all}
        rowKey={({ resource, saga }) => `${resource} ${saga}`}
      />
    </Card>
  );
}
