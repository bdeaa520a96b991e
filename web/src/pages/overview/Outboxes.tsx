import type { OutboxStatus } from "../../api";
import { href } from "../../router";
import { Badge, Card, type Column, duration, Notice, StateBadge, Table } from "../../ui";
import { Sentence } from "../transaction/Sentence";

const COLUMNS: Column<OutboxStatus>[] = [
  { title: "Resource", cell: ({ resource }) => <span class="mono">{resource}</span> },
  {
    title: "State",
    cell: ({ trouble }) => <StateBadge state={trouble === undefined ? "draining" : "blocked"} />,
  },
  {
    title: "Oldest row",
    cell: ({ oldest_row_age_ms: ageMs, trouble }) => {
      if (ageMs !== undefined) return duration(ageMs);
      // A table that cannot be read may have rows.
      return <span class="muted">{trouble === undefined ? "none" : "unknown"}</span>;
    },
  },
  {
    title: "Copies for a restore",
    cell: ({ without_copies: why, trouble }) => {
      if (why === undefined) {
        return <span class="muted">{trouble === undefined ? "kept" : "unknown"}</span>;
      }
      return (
        <>
          <Badge tone="warn" icon="warning">
            Not kept
          </Badge>{" "}
          A restore would lose the rows taken since its backup: <Sentence text={why} />
        </>
      );
    },
  },
  {
    title: "Rows that cannot be run",
    cell: ({ resource }) => (
      <a href={href("transactions", undefined, { state: "stuck", label: `outbox=${resource}` })}>
        List them
      </a>
    ),
  },
];

/** A notice for each outbox table whose rows stay, with the cause. */
export function BlockedOutboxes({ all }: { all: OutboxStatus[] }) {
  return (
    <>
      {all.map(
        ({ resource, trouble }) =>
          trouble !== undefined && (
            <Notice
              key={resource}
              tone="danger"
              title={`Rows stay in the outbox table of ${resource}`}
            >
              <Sentence text={trouble} />
            </Notice>
          ),
      )}
    </>
  );
}

/** A row for each outbox table. */
export function Outboxes({ all }: { all: OutboxStatus[] }) {
  if (all.length === 0) return null;
  return (
    <Card
      title="Outbox tables"
      description="Applications have committed these rows, and the node has not taken them yet."
      flush
    >
      <Table label="Outbox tables" columns={COLUMNS} rows={all} rowKey={(row) => row.resource} />
    </Card>
  );
}
