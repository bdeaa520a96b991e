/** The latest failures of each worker. */
import type { WorkerFailure, WorkerLine } from "../../api";
import { callName } from "../../api/calls";
import { href } from "../../router";
import { Card, type Column, Table, Time } from "../../ui";
import { LongText } from "../transaction/LongText";

type Row = WorkerFailure & { worker: string; key: string };

const COLUMNS: Column<Row>[] = [
  {
    title: "Run",
    cell: ({ gid }) => (
      <a class="mono" href={href("transactions", gid)}>
        {gid}
      </a>
    ),
  },
  { title: "Step", cell: (row) => callName({ ...row, branch: row.step }) },
  { title: "Failure", cell: ({ message }) => <LongText text={message} /> },
  { title: "Worker", cell: ({ worker }) => <span class="mono">{worker}</span> },
  { title: "When", align: "right", cell: ({ at_ms }) => <Time ms={at_ms} /> },
];

export function Failures({ workers }: { workers: WorkerLine[] }) {
  const rows = workers.flatMap(({ name, resource, recent_failures = [] }) =>
    recent_failures.map((one, at) => ({ ...one, worker: name, key: `${resource} ${name} ${at}` })),
  );
  if (rows.length === 0) return null;
  rows.sort((a, b) => b.at_ms - a.at_ms);
  return (
    <Card title="Recent failures" description="The last five of each worker." flush>
      <Table label="Recent failures" columns={COLUMNS} rows={rows} rowKey={({ key }) => key} />
    </Card>
  );
}
