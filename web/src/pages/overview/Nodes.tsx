import type { ClusterNode, ClusterStatus, StoreHealth } from "../../api";
import { Badge, Card, type Column, duration, plural, StateBadge, Table } from "../../ui";

const COLUMNS: Column<ClusterNode>[] = [
  { title: "Node", cell: ({ name }) => <span class="mono">{name}</span> },
  { title: "Role", cell: ({ role }) => <StateBadge state={role} /> },
  { title: "Address", optional: true, cell: ({ address }) => <span class="mono">{address}</span> },
  { title: "Version", optional: true, cell: ({ version }) => version },
  { title: "Silent for", align: "right", cell: ({ silent_ms }) => duration(silent_ms) },
];

const BLOCKS: Column<ClusterNode> = {
  title: "Blocks",
  align: "right",
  cell: ({ share }) => (share ? `${share.blocks}${share.is_leaving ? ", leaving" : ""}` : "none"),
};

function Store({ store: { is_up, error, primary } }: { store: StoreHealth }) {
  if (!is_up || !primary) {
    return (
      <>
        <StateBadge state="down" label="Store down" />
        <span>{error}. The nodes are shown as the store last knew them.</span>
      </>
    );
  }
  const confirming = primary.synchronous_standbys ?? primary.standbys;
  const waits = primary.synchronous_standby_names !== "" && confirming === 0;
  const fault = primary.is_read_only ? "Store read-only" : waits && "Commits wait for a standby";
  return (
    <>
      {fault ? <Badge tone="danger">{fault}</Badge> : <StateBadge state="up" label="Store up" />}
      <span class="muted">
        PostgreSQL {primary.version} at {primary.address} answers in {duration(primary.latency_ms)},
        and has {plural(primary.standbys, "standby")}.
      </span>
    </>
  );
}

/** Who does the work, and who could take over. */
export function Nodes({ cluster }: { cluster: ClusterStatus }) {
  const { store, nodes, node, epoch, free_blocks } = cluster;
  if (!store) {
    return (
      <Card title="Nodes">
        <div class="row">
          <span class="mono">{node}</span>
          <StateBadge state={cluster.role} />
          <span class="muted">It runs on a data directory, so it has no standby.</span>
        </div>
      </Card>
    );
  }
  const columns = free_blocks === undefined ? COLUMNS : [...COLUMNS, BLOCKS];
  return (
    <Card title="Nodes" description={`Epoch ${epoch ?? "unknown"}, as ${node} sees it`} flush>
      <Table label="Nodes" columns={columns} rows={nodes} rowKey={({ name }) => name} />
      <div class="overview-more row">
        <Store store={store} />
        {free_blocks ? <Badge tone="warn">{plural(free_blocks, "free block")}</Badge> : null}
      </div>
    </Card>
  );
}
