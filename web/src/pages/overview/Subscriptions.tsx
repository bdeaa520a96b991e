import type { SubscriptionLag } from "../../api";
import { href } from "../../router";
import { Card, type Column, count, Table } from "../../ui";

const COLUMNS: Column<SubscriptionLag>[] = [
  {
    title: "Subscription",
    cell: ({ name }) => (
      <a class="mono" href={href("groups", name)}>
        {name}
      </a>
    ),
  },
  {
    title: "Lag",
    align: "right",
    cell: ({ lag }) => (lag == null ? <span class="muted">unknown</span> : count(lag)),
  },
];

/** How far each subscription is behind. */
export function Subscriptions({ all }: { all: SubscriptionLag[] }) {
  return (
    <Card
      title="Subscriptions"
      description="Messages that wait at the broker, or later events of the store"
      flush
    >
      <Table label="Subscriptions" columns={COLUMNS} rows={all} rowKey={(row) => row.name} />
    </Card>
  );
}
