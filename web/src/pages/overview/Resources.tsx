import { findSuspension, SuspensionButton, useCanSuspend } from "../../actions";
import { BROKERS, type ResourceLoad, type Suspension } from "../../api";
import { href } from "../../router";
import { Badge, Card, type Column, count, duration, StateBadge, Table } from "../../ui";

/** Nothing is ever prepared at resources of these kinds. */
const UNPREPARED = ["service", "worker", ...BROKERS];

const NONE = <span class="muted">–</span>;

function figure(title: string, value: (row: ResourceLoad) => string | false): Column<ResourceLoad> {
  return { title, align: "right", cell: (row) => value(row) || NONE };
}

const columnsOf = (suspensions: Suspension[]): Column<ResourceLoad>[] => [
  {
    title: "Resource",
    cell: ({ resource: { name } }) => (
      <a class="mono" href={href("transactions", undefined, { resource: name })}>
        {name}
      </a>
    ),
  },
  {
    title: "Kind",
    optional: true,
    cell: ({ resource: { kind } }) => <span class="muted">{kind === "http" ? "shard" : kind}</span>,
  },
  {
    title: "Health",
    cell: ({ resource: { name, health, unfit } }) => (
      <div class="row">
        {unfit && health === "up" ? (
          <Badge tone="danger">Unfit</Badge>
        ) : (
          <StateBadge state={health} />
        )}
        {findSuspension(suspensions, { resource: name }) && <StateBadge state="suspended" />}
      </div>
    ),
  },
  figure("Calls a second", (row) => count(row.calls_per_second)),
  figure("Median", ({ latency }) => latency != null && duration(latency.p50_ms)),
  {
    ...figure("99th percentile", ({ latency }) => latency != null && duration(latency.p99_ms)),
    optional: true,
  },
  {
    ...figure(
      "Call timeout",
      ({ resource: { call_timeout_ms: ms } }) => ms != null && duration(ms),
    ),
    optional: true,
  },
  figure(
    "Prepared",
    ({ resource: { prepared, kind } }) =>
      !UNPREPARED.includes(kind) && prepared != null && count(prepared),
  ),
  figure(
    "Oldest in doubt",
    ({ resource: { oldest_in_doubt_ms: ms } }) => ms != null && duration(ms),
  ),
  {
    title: "Stuck",
    align: "right",
    cell: ({ resource: { name, stuck } }) =>
      stuck ? (
        <a href={href("transactions", undefined, { state: "stuck", resource: name })}>
          {count(stuck)}
        </a>
      ) : (
        NONE
      ),
  },
];

/** The databases, shards, services and brokers. */
export function Resources({
  resources,
  suspensions,
}: {
  resources: ResourceLoad[];
  suspensions: Suspension[];
}) {
  const columns = columnsOf(suspensions);
  if (useCanSuspend()) {
    columns.push({
      title: "",
      align: "right",
      cell: ({ resource: { name } }) => (
        <SuspensionButton target={{ resource: name }} suspensions={suspensions} />
      ),
    });
  }
  return (
    <Card
      title="Resources"
      description="Calls of the last 10 to 20 seconds; times are estimates, within a factor of two"
      flush
    >
      <div class="overview-resources">
        <Table
          label="Resources"
          columns={columns}
          rows={resources}
          rowKey={(row) => row.resource.name}
        />
      </div>
    </Card>
  );
}
